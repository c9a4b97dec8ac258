apiVersion: v2
name: hydrascale
description: Replicated control server for Tailscale clients
version: 0.1.0
appVersion: 0.1.0
kubeVersion: ">=1.28.0-0"
