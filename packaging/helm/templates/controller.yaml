{{- if or .Values.sync.enabled .Values.mesh.enabled }}
{{- $namespace := quote .Release.Namespace }}
{{- $labels := include "serai.labels" "controller" }}
{{- $sync := .Values.sync }}
{{- $mesh := .Values.mesh }}
{{- $hasResources := ne (include "serai.resources" .) "off" }}
{{- $own := .Values.controller | default dict }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: serai-controller, namespace: {{ $namespace }}, annotations: {{ $own.serviceAccountAnnotations | default dict | toJson }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: serai-controller}
rules:
  - {apiGroups: [""], resources: [events], verbs: [create]}
  {{- if $sync.enabled }}
  - {apiGroups: [""], resources: [services, pods, nodes], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [""], resources: [namespaces], resourceNames: [kube-system], verbs: [get]}
  {{- end }}
  {{- if $mesh.enabled }}
  - apiGroups: [admissionregistration.k8s.io]
    resources: [mutatingwebhookconfigurations]
    resourceNames: [serai]
    verbs: [get, list, watch, update]
  - {apiGroups: [""], resources: [pods, resourcequotas, limitranges], verbs: [list]}
  - {apiGroups: [""], resources: [configmaps], verbs: [create]}
  - {apiGroups: [""], resources: [configmaps], resourceNames: [serai-ca], verbs: [get, update]}
  {{- end }}
  {{- if $hasResources }}
  {{- range .Files.Get "resources.json" | fromJsonArray }}
  - {apiGroups: [consul.hashicorp.com], resources: [{{ .plural }}], verbs: [get, list, watch]}
  - {apiGroups: [consul.hashicorp.com], resources: [{{ .plural }}/status], verbs: [patch]}
  - {apiGroups: [apiextensions.k8s.io], resources: [customresourcedefinitions], resourceNames: [{{ .plural }}.consul.hashicorp.com], verbs: [get]}
  {{- end }}
  {{- end }}
---
{{ include "serai.binding" (list . "ClusterRole" "serai-controller") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: serai-controller, namespace: {{ $namespace }}}
rules:
  {{- if or $sync.enabled $hasResources }}
  - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [create]}
  - {apiGroups: [coordination.k8s.io], resources: [leases], resourceNames: [serai-sync, serai-resources], verbs: [get, update]}
  {{- end }}
  {{- if $hasResources }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [serai-resources], verbs: [get]}
  {{- end }}
  {{- if $mesh.enabled }}
  - {apiGroups: [""], resources: [secrets], resourceNames: [serai-webhook], verbs: [get, update]}
  {{- end }}
---
{{ include "serai.binding" (list . "Role" "serai-controller") }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: serai-controller, namespace: {{ $namespace }}}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: serai-controller, namespace: {{ $namespace }}, labels: {{ $labels }}}
spec:
  replicas: 2
  strategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 0, maxSurge: 2}}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      {{- include "serai.podMetadata" (list "controller" $own dict) | nindent 6 }}
    spec:
      serviceAccountName: serai-controller
      {{- include "serai.pod" . | nindent 6 }}
      {{- include "serai.spread" "controller" | nindent 6 }}
      containers:
        - name: serai
          {{- include "serai.container" . | nindent 10 }}
          command: [serai, kubernetes, controller]
          args:
            - -cluster-name={{ .Values.clusterName }}
            - -release-namespace={{ .Release.Namespace }}
            - '-names={{ include "serai.names" . }}'
            - -agent=serai-agent.{{ .Release.Namespace }}.svc
            - -ca-file=/serai/ca.pem
            - -account-token-file=/serai/token
            - -sync={{ ternary (ternary "all" "annotated" $sync.default) "off" $sync.enabled }}
            - -node-ttl={{ $sync.nodeTTL }}
            - -mesh={{ ternary (ternary "transparent" "explicit" $mesh.transparent) "off" $mesh.enabled }}
            - -resources={{ $hasResources }}
            - -datacenter={{ .Values.datacenter }}
            - -image={{ include "serai.image" . }}
            - -envoy-image={{ .Values.envoyImage }}
            - -image-pull-policy={{ .Values.imagePullPolicy }}
            {{- range .Values.imagePullSecrets }}
            - -image-pull-secret={{ . }}
            {{- end }}
            - -certificate-lifetime={{ $mesh.certificateLifetime }}
            - -port=8443
          env:
            - {name: HOSTNAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            {{- include "serai.items" $own.extraEnv | indent 12 }}
          {{- if $mesh.enabled }}
          ports: [{name: webhook, containerPort: 8443}]
          # This needs no login, so pods get their sidecars while the servers are down.
          readinessProbe: {httpGet: {scheme: HTTPS, port: 8443, path: /ready}, periodSeconds: 2, timeoutSeconds: 3}
          lifecycle: {preStop: {sleep: {seconds: 3}}}
          {{- end }}
          resources: {{ $own.resources | default (dict "requests" (dict "cpu" "100m" "memory" "100Mi")) | toJson }}
          volumeMounts:
            - {name: login, mountPath: /serai}
            {{- include "serai.items" $own.extraVolumeMounts | indent 12 }}
      volumes:
        - name: login
          projected:
            sources:
              - serviceAccountToken: {audience: serai, expirationSeconds: 3600, path: token}
              - configMap: {name: serai-ca}
        {{- include "serai.items" $own.extraVolumes | indent 8 }}
{{- end }}
