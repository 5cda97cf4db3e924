# One harmless object for each resource. If it has a status, api.ts writes that through the status subresource.
podtemplates:
  template: &template
    metadata: { labels: { app: idle } }
    spec: &pod { schedulerName: nobody, containers: [{ name: main, image: none }] }
pods:
  spec: { <<: *pod, volumes: [{ name: inline, csi: { driver: example.com } }] }
  status: { message: written }
replicationcontrollers: { spec: { replicas: 0, template: *template }, status: { replicas: 7 } }
replicasets:
  &replicated {
    spec: { replicas: 0, selector: &selector { matchLabels: { app: idle } }, template: *template },
    status: { replicas: 7 },
  }
deployments: *replicated
statefulsets: *replicated
daemonsets: { spec: { selector: *selector, template: *template }, status: { numberReady: 7 } }
controllerrevisions: { revision: 1, data: { a: b } }
jobs:
  spec: &job { suspend: true, template: { spec: { <<: *pod, restartPolicy: Never } } }
  status: &conditions
    conditions: [{ type: Tested, status: 'True', reason: A, message: b, lastTransitionTime: '2020-01-01T00:00:00Z' }]
cronjobs:
  spec: { schedule: '@yearly', suspend: true, jobTemplate: { spec: *job } }
  status: { lastScheduleTime: '2020-01-01T00:00:00Z' }
poddisruptionbudgets: { spec: { minAvailable: 1 }, status: { expectedPods: 7 } }
configmaps: { data: { a: b } }
secrets: { data: { a: Yg== } }
serviceaccounts: { automountServiceAccountToken: false }
leases: { spec: { holderIdentity: me } }
limitranges: { spec: { limits: [{ type: Container }] } }
resourcequotas: { spec: { hard: { services.nodeports: '1' } }, status: { hard: { services.nodeports: '7' } } }
events: { involvedObject: { namespace: NAMESPACE }, message: hello }
events.events.k8s.io:
  regarding: { namespace: NAMESPACE }
  eventTime: '2020-01-01T00:00:00.000000Z'
  reportingController: example.com/a
  reportingInstance: a
  action: Test
  reason: Tested
  type: Normal
services: { spec: { ports: [{ port: 80 }] }, status: *conditions }
endpoints: { subsets: [{ addresses: [{ ip: 198.18.0.1 }], ports: [{ port: 80 }] }] }
endpointslices: { addressType: IPv4, endpoints: [{ addresses: [198.18.0.1] }] }
ingresses:
  spec: { ingressClassName: other, defaultBackend: { service: { name: a, port: { number: 80 } } } }
  status: { loadBalancer: { ingress: [{ ip: 198.18.0.1 }] } }
ingressclasses: { spec: { controller: example.com/a } }
ipaddresses: { spec: { parentRef: { resource: things, name: a } } }
nodes: { spec: { unschedulable: true, taints: [{ key: unreal, effect: NoSchedule }] } }
runtimeclasses: { handler: other }
priorityclasses: { value: 7 }
flowschemas: { spec: { priorityLevelConfiguration: { name: global-default } }, status: *conditions }
prioritylevelconfigurations:
  { spec: { type: Limited, limited: { limitResponse: { type: Reject } } }, status: *conditions }
validatingwebhookconfigurations: &webhooks
  webhooks:
    - name: a.example.com
      clientConfig: { url: 'https://example.com' }
      sideEffects: None
      admissionReviewVersions: [v1]
      matchConditions: [{ name: never, expression: 'false' }]
mutatingwebhookconfigurations: *webhooks
validatingadmissionpolicies:
  spec:
    matchConstraints: { resourceRules: [{ apiGroups: [a.b], apiVersions: [v1], resources: [c], operations: [CREATE] }] }
    validations: [{ expression: 'true' }]
  status: *conditions
validatingadmissionpolicybindings: { spec: { policyName: absent, validationActions: [Warn] } }
deviceclasses: { spec: { selectors: [{ cel: { expression: 'false' } }] } }
resourceclaims:
  spec: &claim { devices: { requests: [{ name: a, exactly: { deviceClassName: absent } }] } }
  status: { allocation: {} }
resourceclaimtemplates: { spec: { spec: *claim } }
resourceslices: { spec: { driver: example.com, allNodes: true, pool: { name: a, resourceSliceCount: 1 } } }
persistentvolumes:
  spec: { capacity: { storage: 1Gi }, accessModes: [ReadWriteOnce], csi: { driver: example.com, volumeHandle: a } }
  status: { message: written }
persistentvolumeclaims:
  spec: { storageClassName: absent, accessModes: [ReadWriteOnce], resources: { requests: { storage: 1Gi } } }
  status: *conditions
storageclasses: { provisioner: example.com }
csidrivers: { spec: { volumeLifecycleModes: [Ephemeral] } }
csinodes: { spec: { drivers: [{ name: example.com, nodeID: a }] } }
csistoragecapacities: { storageClassName: absent, capacity: 1Gi }
volumeattachments:
  spec: { attacher: example.com, nodeName: absent, source: { persistentVolumeName: absent } }
  status: { attached: true }
volumeattributesclasses: { driverName: example.com, parameters: { a: b } }
