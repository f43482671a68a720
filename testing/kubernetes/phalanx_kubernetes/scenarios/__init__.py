"""What an operator does, step by step. Each scenario has a namespace and an installation of its own."""

from . import production, restarts, scaling, storage

#: The scenarios of a wave may run side by side. A drain cordons machines, so it shares its wave only with
#: pods that insist on a machine each. Others would crowd on the rest.
WAVES = (
    {
        "production": production.by_helm,
        "drain": restarts.drain,
        "backup": storage.backup,
        "kustomize": production.by_kustomize,
    },
    {
        "upgrade": restarts.upgrade,
        "volumes": storage.volumes,
        "scale": scaling.by_helm,
        "gitops": scaling.without_helm,
        "smoke": restarts.smoke,
    },
)
SCENARIOS = {name: scenario for wave in WAVES for name, scenario in wave.items()}
FORMS = {"short": ["smoke"], "long": [name for name in SCENARIOS if name != "smoke"]}
