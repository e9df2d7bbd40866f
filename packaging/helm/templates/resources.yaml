{{- if eq (include "serai.resources" .) "install" }}
{{- range .Files.Get "resources.json" | fromJsonArray }}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: {{ .plural }}.consul.hashicorp.com
  labels: {app.kubernetes.io/name: serai}
  # Their deletion would delete the resources of all teams.
  annotations: {helm.sh/resource-policy: keep}
spec:
  group: consul.hashicorp.com
  scope: Namespaced
  names:
    kind: {{ .kind }}
    plural: {{ .plural }}
    {{- if contains "-" .entry }}
    shortNames: [{{ .entry }}]
    {{- end }}
  versions:
    - name: v1alpha1
      served: true
      storage: true
      subresources: {status: {}}
      additionalPrinterColumns:
        - {name: Synced, type: string, jsonPath: '.status.conditions[?(@.type=="Synced")].status'}
        - {name: Last Synced, type: date, jsonPath: .status.lastSyncedTime}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Synced")].message'}
      schema:
        openAPIV3Schema:
          type: object
          description: The config entry {{ .entry }}.
          properties:
            spec: {{ toJson .spec }}
            status: {type: object, x-kubernetes-preserve-unknown-fields: true}
{{- end }}
{{- end }}
