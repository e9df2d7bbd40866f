{{- with include "serai.gateways" . }}
{{- $replicas := . }}
{{- with $ }}
{{- $namespace := quote .Release.Namespace }}
{{- $labels := include "serai.labels" "mesh-gateway" }}
{{- $own := .Values.meshGateway }}
{{- $plan := dict "service" "mesh-gateway" "agent" (printf "serai-agent.%s.svc" .Release.Namespace) "authMethod" (print .Values.clusterName "_sync") "gatewayHost" ($own.address | default "") }}
{{- $resources := $own.resources | default (dict "requests" (dict "cpu" "100m" "memory" "100Mi")) | toJson }}
# The account's name is the gateway's name in the catalog.
apiVersion: v1
kind: ServiceAccount
metadata: {name: mesh-gateway, namespace: {{ $namespace }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: mesh-gateway, namespace: {{ $namespace }}}
rules: [{apiGroups: [""], resources: [services], resourceNames: [serai-mesh-gateway], verbs: [get]}]
---
{{ include "serai.binding" (list . "Role" "mesh-gateway") }}
---
{{ include "serai.entrance" (list . "serai-mesh-gateway" $labels $own.service) }}
  ports:
    - {name: datacenters, port: 8443, targetPort: 20000}
    - {name: peers, port: 8444, targetPort: 20001}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: serai-mesh-gateway, namespace: {{ $namespace }}}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: serai-mesh-gateway, namespace: {{ $namespace }}, labels: {{ $labels }}}
spec:
  replicas: {{ $replicas }}
  strategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  # Other sites need a moment to learn of a new pod.
  minReadySeconds: 5
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      {{- $notes := dict "cluster-autoscaler.kubernetes.io/safe-to-evict-local-volumes" "run" "kubectl.kubernetes.io/default-container" "gateway" }}
      {{- include "serai.podMetadata" (list "mesh-gateway" $own $notes) | nindent 6 }}
    spec:
      serviceAccountName: mesh-gateway
      {{- include "serai.pod" . | nindent 6 }}
      {{- include "serai.spread" "mesh-gateway" | nindent 6 }}
      initContainers:
        - name: prepare
          {{- include "serai.container" . | nindent 10 }}
          command: [serai, kubernetes, prepare-pod, -to, /serai]
          env: &variables
            - {name: SERAI_POD, value: {{ toJson $plan | quote }}}
            - {name: HOME, value: /serai}
            - {name: TMPDIR, value: /serai}
            {{- range $name, $path := dict "POD_NAME" "metadata.name" "POD_NAMESPACE" "metadata.namespace" "POD_UID" "metadata.uid" "POD_IP" "status.podIP" "HOST_IP" "status.hostIP" }}
            - {name: {{ $name }}, valueFrom: {fieldRef: {fieldPath: {{ $path }}}}}
            {{- end }}
          resources: {{ $resources }}
          volumeMounts: [{name: run, mountPath: /serai}]
      containers:
        - name: gateway
          {{- merge (dict "image" .Values.envoyImage) (include "serai.container" . | fromYaml) | toYaml | nindent 10 }}
          command: [/serai/serai, kubernetes, sidecar]
          env: *variables
          ports: [{name: datacenters, containerPort: 20000}, {name: peers, containerPort: 20001}]
          readinessProbe: {httpGet: {port: 20300, path: /ready}, periodSeconds: 2, timeoutSeconds: 3}
          # An HTTP connection through a gateway gets new requests for 10 s.
          lifecycle: {preStop: {sleep: {seconds: 20}}}
          resources: {{ $resources }}
          volumeMounts: [{name: run, mountPath: /serai}, {name: login, mountPath: /var/run/serai}]
      volumes:
        - {name: run, emptyDir: {}}
        - name: login
          projected:
            sources:
              - serviceAccountToken: {audience: serai, expirationSeconds: 3600, path: token}
              - configMap: {name: serai-ca}
{{- end }}
{{- end }}
