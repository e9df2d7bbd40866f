{{- if not .Values.externalServers.addresses }}
{{- $namespace := quote .Release.Namespace }}
{{- $labels := include "serai.labels" "server" }}
{{- $chart := include "serai.serverConfiguration" . | fromYaml | toJson }}
{{- $values := .Values.servers.config | default dict | toJson }}
{{- /* $pod covers all that restarts the servers. Kubernetes would stop a ready one while another is down. */}}
{{- $pod := list $chart $values .Chart.Version (include "serai.pod" .) (include "serai.container" .) .Values.issuer.ca (pick .Values.servers "resources" "nodeSelector" "tolerations" "podLabels" "podAnnotations" "extraEnv" "extraVolumes" "extraVolumeMounts") | toJson | sha256sum }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace "serai-server" }}
  {{- $ready := dig "status" "readyReplicas" 0 . | int }}
  {{- $restarts := ne $pod (dig "metadata" "annotations" "checksum/pod" "" .) }}
  {{- $new := int $.Values.servers.replicas }}
  {{- if and $restarts (lt $new 3) (lt $new (int .spec.replicas)) (ne (int $.Values.repairRevision) $.Release.Revision) }}
    {{- fail (printf "this upgrade restarts the servers and lowers servers.replicas to %d, so it could lose the quorum. Make these changes one after the other" $new) }}
  {{- end }}
  {{- if and $restarts (lt $ready (int .spec.replicas)) (ne (int $.Values.repairRevision) $.Release.Revision) }}
    {{- fail (printf "only %d of %d servers are ready, and this upgrade restarts servers, so it could lose the quorum. Wait for them. If this upgrade is the repair, add --set repairRevision=%d" $ready (int .spec.replicas) $.Release.Revision) }}
  {{- end }}
{{- end }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: serai-server, namespace: {{ $namespace }}, annotations: {{ .Values.servers.serviceAccountAnnotations | default dict | toJson }}}
---
# A server that stops asks whether it is surplus. That includes a rollback to a chart without this role.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: serai-server, namespace: {{ $namespace }}, annotations: {helm.sh/resource-policy: keep}}
rules: [{apiGroups: [apps], resources: [statefulsets], resourceNames: [serai-server], verbs: [get]}]
---
{{ include "serai.binding" (list . "Role" "serai-server") }}
  annotations: {helm.sh/resource-policy: keep}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: serai-server, namespace: {{ $namespace }}}
data:
  chart.json: {{ quote $chart }}
  # The checksum leaves this out, so that scaling restarts no server.
  size.json: '{"bootstrap_expect": {{ .Values.servers.replicas }}}'
  values.json: {{ quote $values }}
---
apiVersion: v1
kind: Service
metadata:
  name: serai-server
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  clusterIP: None
  # Servers must find each other before they can be ready.
  publishNotReadyAddresses: true
  selector: {{ $labels }}
  ports: [{name: rpc, port: 8300}]
---
apiVersion: v1
kind: Service
metadata:
  name: serai-api
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  selector: {{ $labels }}
  ports: [{name: https, port: 8501}]
{{- if (.Values.servers.service).type }}
---
{{ include "serai.entrance" (list . "serai-rpc" $labels .Values.servers.service) }}
  ports: [{name: rpc, port: 8300}]
{{- end }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: serai-server, namespace: {{ $namespace }}}
spec:
  maxUnavailable: 1
  selector: {matchLabels: {{ $labels }}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: serai-server
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  annotations:
    checksum/pod: {{ quote $pod }}
    {{- if eq (int .Values.repairRevision) .Release.Revision }}
    repair: {{ quote .Release.Revision }}
    {{- end }}
spec:
  serviceName: serai-server
  replicas: {{ .Values.servers.replicas }}
  # No server is ready without a quorum. Updates still take one pod at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      {{- include "serai.podMetadata" (list "server" .Values.servers (dict "checksum/configuration" (print $chart $values | sha256sum))) | nindent 6 }}
    spec:
      serviceAccountName: serai-server
      terminationGracePeriodSeconds: 60
      tolerations: {{ toJson .Values.servers.tolerations }}
      {{- include "serai.pod" (dict "Values" .Values "nodeSelector" .Values.servers.nodeSelector) | nindent 6 }}
      {{- include "serai.spread" "server" | nindent 6 }}
      containers:
        - name: serai
          {{- include "serai.container" . | nindent 10 }}
          {{- include "serai.serving" . | nindent 10 }}
          lifecycle: {preStop: {exec: {command: [serai, kubernetes, stop-server, -release-namespace={{ .Release.Namespace }}]}}}
          command: [serai, agent]
          args:
            - -config-file=/serai/admin/acl.json
            - -config-dir=/serai/configuration
            - -node=$(POD_NAME)
            - -bind=$(POD_IP)
            {{- include "serai.nodeMeta" . | nindent 12 }}
            {{- if ne .Values.issuer.ca "system" }}
            - |
              -hcl=auto_config { authorization { static { jwks_ca_cert = <<PEM
              $(ISSUER_CA)
              PEM
              } } }
            {{- end }}
          env:
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: CONSUL_HTTP_TOKEN_FILE, value: /serai/admin/token}
            {{- include "serai.issuerCA" . | nindent 12 }}
            {{- include "serai.items" .Values.servers.extraEnv | indent 12 }}
          ports: [{name: rpc, containerPort: 8300}, {name: https, containerPort: 8501}]
          resources: {{ toJson .Values.servers.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/serai}
            - {name: tmp, mountPath: /tmp}
            - {name: configuration, mountPath: /serai/configuration}
            - {name: admin, mountPath: /serai/admin}
            - {name: join, mountPath: /serai/join}
            {{- include "serai.items" .Values.servers.extraVolumeMounts | indent 12 }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: configuration, configMap: {name: serai-server}}
        - {name: admin, secret: {secretName: serai-admin, defaultMode: 0440}}
        - {name: join, secret: {secretName: serai-keys, defaultMode: 0440}}
        {{- include "serai.items" .Values.servers.extraVolumes | indent 8 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: {{ .Values.servers.storage }}}}
        {{- with .Values.servers.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
{{- end }}
