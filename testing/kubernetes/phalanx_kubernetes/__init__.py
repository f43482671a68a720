"""Tests the chart and the manifests on a real Kubernetes. `.ci/kubernetes` runs it."""
