"""The runner of the checks in `.ci/suites.toml`."""
