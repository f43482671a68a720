"""A real Kubernetes in Linux namespaces of its own, made from packages. It needs root and cgroup v1."""
