"""What an operator does, step by step. Each scenario has a namespace and an installation of its own."""

from . import production, restarts, scaling, storage

#: The longest come first, so that those that run side by side end together.
SCENARIOS = {
    "drain": restarts.drain,
    "scale": scaling.by_helm,
    "gitops": scaling.without_helm,
    "upgrade": restarts.upgrade,
    "production": production.by_helm,
    "backup": storage.backup,
    "volumes": storage.volumes,
    "kustomize": production.by_kustomize,
    "smoke": restarts.smoke,
}
#: These run alone: a cordoned machine would change where the pods of the others go.
CORDONING = {"drain"}
FORMS = {"short": ["smoke"], "long": [name for name in SCENARIOS if name != "smoke"]}
