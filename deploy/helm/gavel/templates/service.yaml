apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{ include "gavel.labels" . }}
  {{- with include "gavel.silentClient" . }}
  annotations: {gavel/default-silent-client: {{ quote . }}}
  {{- end }}
spec:
  # Each coordinator has a name of its own. One address for all of them would lead to standbys too.
  clusterIP: None
  # The coordinators watch each other, and clients find the owner of the log by themselves, ready or not.
  publishNotReadyAddresses: true
  selector: {{ include "gavel.labels" . }}
  ports:
    - {name: grpc, port: 7440}
    - {name: http, port: 7441}
