apiVersion: v2
name: phalanx
description: A replicated message queue that does not lose what it acknowledged
type: application
version: 0.3.0
appVersion: 0.3.0
# Pods know their number by a label since 1.28.
kubeVersion: ">= 1.28.0-0"
keywords: [queue, messaging, raft]
