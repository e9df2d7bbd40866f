{{- $url := include "serai.jwksURL" . }}
{{- /* The servers of 0.5.0 have no token, and run until the end of the first upgrade. The next one removes the binding. */}}
{{- $isOld := hasKey (lookup "v1" "ServiceAccount" .Release.Namespace "serai-server") "automountServiceAccountToken" }}
{{- if and (ne .Values.issuer.ca "system") (hasSuffix "/openid/v1/jwks" $url) (or $isOld (ne $url "https://kubernetes.default.svc/openid/v1/jwks")) }}
# Servers show their service account only to the API server's name inside Kubernetes. At other URLs they are anonymous.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: serai-issuer}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:service-account-issuer-discovery"}
subjects: [{apiGroup: rbac.authorization.k8s.io, kind: Group, name: "system:unauthenticated"}]
{{- end }}
