{{- $namespace := quote .Release.Namespace }}
{{- $labels := include "serai.labels" "agent" }}
{{- $chart := include "serai.agentConfiguration" . | fromYaml | toJson }}
{{- $values := .Values.agents.config | default dict | toJson }}
{{- $joinToken := .Values.externalServers.joinTokenSecret }}
apiVersion: v1
kind: ServiceAccount
metadata: {name: serai-agent, namespace: {{ $namespace }}, annotations: {{ .Values.agents.serviceAccountAnnotations | default dict | toJson }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: serai-agent}
rules:
  - {apiGroups: [""], resources: [pods], verbs: [get, list, watch]}
  - {apiGroups: [""], resources: [services, nodes], verbs: [list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
---
{{ include "serai.binding" (list . "ClusterRole" "serai-agent") }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {name: serai-agent, namespace: {{ $namespace }}}
rules: [{apiGroups: [""], resources: [configmaps], resourceNames: [serai-agent], verbs: [list, watch]}]
---
{{ include "serai.binding" (list . "Role" "serai-agent") }}
{{- if not .Values.agents.priorityClassName }}
---
# Some providers keep system-node-critical for kube-system.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: serai-agent}
value: 1000000000
{{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: serai-agent, namespace: {{ $namespace }}}
data:
  chart.json: {{ quote $chart }}
  values.json: {{ quote $values }}
  # Agents watch this key.
  {{- $names := include "serai.names" . | fromJson }}
  {{- if include "serai.gateways" . }}{{ $_ := set $names .Release.Namespace (list "mesh-gateway") }}{{ end }}
  names: {{ toJson $names | quote }}
---
apiVersion: v1
kind: Service
metadata:
  name: serai-agent
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  internalTrafficPolicy: Local
  selector: {{ $labels }}
  ports: [{name: https, port: 8501}, {name: xds, port: 8503}]
---
# Any agent may answer, so DNS works while one restarts.
apiVersion: v1
kind: Service
metadata:
  name: serai-dns
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  annotations: {consul.hashicorp.com/service-sync: "false"}
spec:
  selector: {{ $labels }}
  {{- if semverCompare ">=1.34.0-0" .Capabilities.KubeVersion.Version }}
  # Kubernetes takes almost a minute to notice a lost node. Until then, that node would get its share of all queries.
  trafficDistribution: PreferSameNode
  {{- end }}
  ports:
    - {name: udp, protocol: UDP, port: 53, targetPort: 8600}
    - {name: tcp, protocol: TCP, port: 53, targetPort: 8600}
---
apiVersion: apps/v1
kind: DaemonSet
metadata:
  name: serai-agent
  namespace: {{ $namespace }}
  labels: {{ $labels }}
  annotations: {{ pick .Values "datacenter" "clusterName" | toJson }}
spec:
  # Two agents can't share a data directory.
  updateStrategy: {type: RollingUpdate, rollingUpdate: {maxUnavailable: {{ toJson .Values.agents.maxUnavailable }}, maxSurge: 0}}
  selector: {matchLabels: {{ $labels }}}
  template:
    metadata:
      {{- $notes := dict "checksum/configuration" (print $chart $values .Values.externalServers.ca | sha256sum) "kubectl.kubernetes.io/default-container" "serai" }}
      {{- include "serai.podMetadata" (list "agent" .Values.agents $notes) | nindent 6 }}
    spec:
      serviceAccountName: serai-agent
      priorityClassName: {{ .Values.agents.priorityClassName | default "serai-agent" | quote }}
      tolerations: [{operator: Exists}]
      {{- include "serai.pod" . | nindent 6 }}
      initContainers:
        # Each cluster has its own directory, so an installation with new keys does not meet old certificates.
        - name: prepare
          image: {{ include "serai.image" . | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          command: [serai, kubernetes, prepare-node, -directory=/host/$(CLUSTER_ID)]
          workingDir: /
          env: [{name: CLUSTER_ID, valueFrom: {configMapKeyRef: {name: serai-ca, key: cluster-id}}}]
          securityContext:
            runAsNonRoot: false
            runAsUser: 0
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL], add: [CHOWN]}
          resources: {{ toJson .Values.agents.resources }}
          volumeMounts: [{name: data, mountPath: /host}]
      containers:
        - name: serai
          {{- include "serai.container" . | nindent 10 }}
          {{- include "serai.serving" . | nindent 10 }}
          # It keeps serving until all nodes have taken it out of its Services.
          lifecycle: {preStop: {sleep: {seconds: 5}}}
          command: [serai, agent]
          args:
            - -config-file=/serai/dns/acl.json
            - -config-file=/serai/configuration/chart.json
            - -config-file=/serai/configuration/values.json
            - -data-dir=/var/lib/serai/$(CLUSTER_ID)
            # A service account's token proves only the node's own name. With a join token, several Kubernetes may have that name.
            - -node=$(NODE_NAME){{ if $joinToken }}-{{ .Values.clusterName }}{{ end }}
            - -bind=$(POD_IP)
            {{- include "serai.nodeMeta" . | nindent 12 }}
            # Meshed pods outlast mesh.enabled, so the agent always watches for their end.
            - -hcl=kubernetes { node_name = "$(NODE_NAME)", names_config_map = "{{ .Release.Namespace }}/serai-agent" }
          env:
            - {name: CLUSTER_ID, valueFrom: {configMapKeyRef: {name: serai-ca, key: cluster-id}}}
            - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
            - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            {{- include "serai.items" .Values.agents.extraEnv | indent 12 }}
          ports: [{name: https, containerPort: 8501}, {name: xds, containerPort: 8503}]
          resources: {{ toJson .Values.agents.resources }}
          volumeMounts:
            - {name: data, mountPath: /var/lib/serai}
            - {name: tmp, mountPath: /tmp}
            - {name: configuration, mountPath: /serai/configuration}
            - {name: dns, mountPath: /serai/dns}
            - {name: join, mountPath: /serai/join}
            {{- include "serai.items" .Values.agents.extraVolumeMounts | indent 12 }}
      volumes:
        - {name: data, hostPath: {path: {{ quote .Values.agents.hostPath }}, type: DirectoryOrCreate}}
        - {name: tmp, emptyDir: {}}
        - {name: configuration, configMap: {name: serai-agent}}
        - {name: dns, secret: {secretName: serai-dns, defaultMode: 0440}}
        - name: join
          projected:
            defaultMode: 0440
            sources:
              {{- if $joinToken }}
              - secret: {name: {{ quote $joinToken }}, items: [{key: token, path: token}]}
              {{- else }}
              - serviceAccountToken: {audience: serai-nodes, expirationSeconds: 600, path: token}
              - configMap: {name: serai-ca}
              {{- end }}
        {{- include "serai.items" .Values.agents.extraVolumes | indent 8 }}
