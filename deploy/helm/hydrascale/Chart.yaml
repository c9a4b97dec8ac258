apiVersion: v2
name: hydrascale
description: Replicated control server for Tailscale clients
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.28.0-0"
