apiVersion: v2
name: serai
description: Service discovery and a service mesh for pods and machines, with Consul's API
# packaging/build sets both.
version: 0.0.0
appVersion: dev
kubeVersion: ">=1.30.0-0"
