package main

import (
	"context"

	"k8s.io/apiserver/pkg/authorization/authorizer"
	"k8s.io/apiserver/pkg/registry/rest"
	apiregistration_install "k8s.io/kube-aggregator/pkg/apis/apiregistration/install"
	apiregistration_apiservice "k8s.io/kube-aggregator/pkg/registry/apiservice"
	"k8s.io/kubernetes/pkg/api/legacyscheme"
	_ "k8s.io/kubernetes/pkg/apis/admissionregistration/install"
	_ "k8s.io/kubernetes/pkg/apis/apps/install"
	_ "k8s.io/kubernetes/pkg/apis/authentication/install"
	_ "k8s.io/kubernetes/pkg/apis/authorization/install"
	_ "k8s.io/kubernetes/pkg/apis/autoscaling/install"
	_ "k8s.io/kubernetes/pkg/apis/batch/install"
	_ "k8s.io/kubernetes/pkg/apis/certificates/install"
	_ "k8s.io/kubernetes/pkg/apis/coordination/install"
	_ "k8s.io/kubernetes/pkg/apis/core/install"
	_ "k8s.io/kubernetes/pkg/apis/discovery/install"
	_ "k8s.io/kubernetes/pkg/apis/events/install"
	_ "k8s.io/kubernetes/pkg/apis/flowcontrol/install"
	_ "k8s.io/kubernetes/pkg/apis/networking/install"
	_ "k8s.io/kubernetes/pkg/apis/node/install"
	_ "k8s.io/kubernetes/pkg/apis/policy/install"
	_ "k8s.io/kubernetes/pkg/apis/rbac/install"
	_ "k8s.io/kubernetes/pkg/apis/resource/install"
	_ "k8s.io/kubernetes/pkg/apis/scheduling/install"
	_ "k8s.io/kubernetes/pkg/apis/storage/install"
	_ "k8s.io/kubernetes/pkg/apis/storagemigration/install"
	admissionregistration_mutatingadmissionpolicy "k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingadmissionpolicy"
	admissionregistration_mutatingadmissionpolicybinding "k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingadmissionpolicybinding"
	admissionregistration_mutatingwebhookconfiguration "k8s.io/kubernetes/pkg/registry/admissionregistration/mutatingwebhookconfiguration"
	"k8s.io/kubernetes/pkg/registry/admissionregistration/resolver"
	admissionregistration_validatingadmissionpolicy "k8s.io/kubernetes/pkg/registry/admissionregistration/validatingadmissionpolicy"
	admissionregistration_validatingadmissionpolicybinding "k8s.io/kubernetes/pkg/registry/admissionregistration/validatingadmissionpolicybinding"
	admissionregistration_validatingwebhookconfiguration "k8s.io/kubernetes/pkg/registry/admissionregistration/validatingwebhookconfiguration"
	apps_controllerrevision "k8s.io/kubernetes/pkg/registry/apps/controllerrevision"
	apps_daemonset "k8s.io/kubernetes/pkg/registry/apps/daemonset"
	apps_deployment "k8s.io/kubernetes/pkg/registry/apps/deployment"
	apps_replicaset "k8s.io/kubernetes/pkg/registry/apps/replicaset"
	apps_statefulset "k8s.io/kubernetes/pkg/registry/apps/statefulset"
	autoscaling_horizontalpodautoscaler "k8s.io/kubernetes/pkg/registry/autoscaling/horizontalpodautoscaler"
	batch_cronjob "k8s.io/kubernetes/pkg/registry/batch/cronjob"
	batch_job "k8s.io/kubernetes/pkg/registry/batch/job"
	certificates_certificates "k8s.io/kubernetes/pkg/registry/certificates/certificates"
	certificates_clustertrustbundle "k8s.io/kubernetes/pkg/registry/certificates/clustertrustbundle"
	certificates_podcertificaterequest "k8s.io/kubernetes/pkg/registry/certificates/podcertificaterequest"
	coordination_lease "k8s.io/kubernetes/pkg/registry/coordination/lease"
	core_configmap "k8s.io/kubernetes/pkg/registry/core/configmap"
	core_endpoint "k8s.io/kubernetes/pkg/registry/core/endpoint"
	core_event "k8s.io/kubernetes/pkg/registry/core/event"
	core_limitrange "k8s.io/kubernetes/pkg/registry/core/limitrange"
	core_namespace "k8s.io/kubernetes/pkg/registry/core/namespace"
	core_node "k8s.io/kubernetes/pkg/registry/core/node"
	core_persistentvolume "k8s.io/kubernetes/pkg/registry/core/persistentvolume"
	core_persistentvolumeclaim "k8s.io/kubernetes/pkg/registry/core/persistentvolumeclaim"
	core_pod "k8s.io/kubernetes/pkg/registry/core/pod"
	core_podtemplate "k8s.io/kubernetes/pkg/registry/core/podtemplate"
	core_replicationcontroller "k8s.io/kubernetes/pkg/registry/core/replicationcontroller"
	core_resourcequota "k8s.io/kubernetes/pkg/registry/core/resourcequota"
	core_secret "k8s.io/kubernetes/pkg/registry/core/secret"
	core_service "k8s.io/kubernetes/pkg/registry/core/service"
	core_serviceaccount "k8s.io/kubernetes/pkg/registry/core/serviceaccount"
	discovery_endpointslice "k8s.io/kubernetes/pkg/registry/discovery/endpointslice"
	flowcontrol_flowschema "k8s.io/kubernetes/pkg/registry/flowcontrol/flowschema"
	flowcontrol_prioritylevelconfiguration "k8s.io/kubernetes/pkg/registry/flowcontrol/prioritylevelconfiguration"
	networking_ingress "k8s.io/kubernetes/pkg/registry/networking/ingress"
	networking_ingressclass "k8s.io/kubernetes/pkg/registry/networking/ingressclass"
	networking_ipaddress "k8s.io/kubernetes/pkg/registry/networking/ipaddress"
	networking_networkpolicy "k8s.io/kubernetes/pkg/registry/networking/networkpolicy"
	networking_servicecidr "k8s.io/kubernetes/pkg/registry/networking/servicecidr"
	node_runtimeclass "k8s.io/kubernetes/pkg/registry/node/runtimeclass"
	policy_poddisruptionbudget "k8s.io/kubernetes/pkg/registry/policy/poddisruptionbudget"
	rbac_clusterrole "k8s.io/kubernetes/pkg/registry/rbac/clusterrole"
	rbac_clusterrolebinding "k8s.io/kubernetes/pkg/registry/rbac/clusterrolebinding"
	rbac_role "k8s.io/kubernetes/pkg/registry/rbac/role"
	rbac_rolebinding "k8s.io/kubernetes/pkg/registry/rbac/rolebinding"
	resource_deviceclass "k8s.io/kubernetes/pkg/registry/resource/deviceclass"
	resource_devicetaintrule "k8s.io/kubernetes/pkg/registry/resource/devicetaintrule"
	resource_resourceclaim "k8s.io/kubernetes/pkg/registry/resource/resourceclaim"
	resource_resourceclaimtemplate "k8s.io/kubernetes/pkg/registry/resource/resourceclaimtemplate"
	resource_resourceslice "k8s.io/kubernetes/pkg/registry/resource/resourceslice"
	scheduling_podgroup "k8s.io/kubernetes/pkg/registry/scheduling/podgroup"
	scheduling_priorityclass "k8s.io/kubernetes/pkg/registry/scheduling/priorityclass"
	scheduling_workload "k8s.io/kubernetes/pkg/registry/scheduling/workload"
	storage_csidriver "k8s.io/kubernetes/pkg/registry/storage/csidriver"
	storage_csinode "k8s.io/kubernetes/pkg/registry/storage/csinode"
	storage_csistoragecapacity "k8s.io/kubernetes/pkg/registry/storage/csistoragecapacity"
	storage_storageclass "k8s.io/kubernetes/pkg/registry/storage/storageclass"
	storage_volumeattachment "k8s.io/kubernetes/pkg/registry/storage/volumeattachment"
	storage_volumeattributesclass "k8s.io/kubernetes/pkg/registry/storage/volumeattributesclass"
	storagemigration_storagemigration "k8s.io/kubernetes/pkg/registry/storagemigration/storagemigration"
	"k8s.io/utils/clock"
)

// entry has the write strategies of a kind: one for the main resource, and one for the status subresource if the kind
// has it.
type entry struct {
	main   rest.RESTCreateStrategy
	status rest.RESTUpdateStrategy
}

// anybody is an authorizer that allows every request, because authorization is not among the rules that this program
// tests.
var anybody = authorizer.AuthorizerFunc(func(context.Context, authorizer.Attributes) (authorizer.Decision, string, error) {
	return authorizer.DecisionAllow, "", nil
})

// unasked is a placeholder resolver. The strategy for a policy binding with parameters requires a resolver, but calls
// it only if an authorizer is set too.
var unasked struct{ resolver.ResourceResolver }

var strategies = map[string]entry{
	"MutatingAdmissionPolicy":          {admissionregistration_mutatingadmissionpolicy.NewStrategy(nil, nil), nil},
	"MutatingAdmissionPolicyBinding":   {admissionregistration_mutatingadmissionpolicybinding.NewStrategy(nil, nil, unasked), nil},
	"MutatingWebhookConfiguration":     {admissionregistration_mutatingwebhookconfiguration.Strategy, nil},
	"ValidatingAdmissionPolicy":        {admissionregistration_validatingadmissionpolicy.NewStrategy(nil, nil), admissionregistration_validatingadmissionpolicy.NewStatusStrategy(admissionregistration_validatingadmissionpolicy.NewStrategy(nil, nil))},
	"ValidatingAdmissionPolicyBinding": {admissionregistration_validatingadmissionpolicybinding.NewStrategy(nil, nil, unasked), nil},
	"ValidatingWebhookConfiguration":   {admissionregistration_validatingwebhookconfiguration.Strategy, nil},
	"APIService":                       {apiregistration_apiservice.NewStrategy(legacyscheme.Scheme), apiregistration_apiservice.NewStatusStrategy(legacyscheme.Scheme)},
	"ControllerRevision":               {apps_controllerrevision.Strategy, nil},
	"DaemonSet":                        {apps_daemonset.Strategy, apps_daemonset.StatusStrategy},
	"Deployment":                       {apps_deployment.Strategy, apps_deployment.StatusStrategy},
	"ReplicaSet":                       {apps_replicaset.Strategy, apps_replicaset.StatusStrategy},
	"StatefulSet":                      {apps_statefulset.Strategy, apps_statefulset.StatusStrategy},
	"HorizontalPodAutoscaler":          {autoscaling_horizontalpodautoscaler.Strategy, autoscaling_horizontalpodautoscaler.StatusStrategy},
	"CronJob":                          {batch_cronjob.Strategy, batch_cronjob.StatusStrategy},
	"Job":                              {batch_job.Strategy, batch_job.StatusStrategy},
	"CertificateSigningRequest":        {certificates_certificates.Strategy, certificates_certificates.StatusStrategy},
	"ClusterTrustBundle":               {certificates_clustertrustbundle.Strategy, nil},
	"PodCertificateRequest":            {certificates_podcertificaterequest.NewStrategy(), certificates_podcertificaterequest.NewStatusStrategy(certificates_podcertificaterequest.NewStrategy(), anybody, clock.RealClock{})},
	"Lease":                            {coordination_lease.Strategy, nil},
	"ConfigMap":                        {core_configmap.Strategy, nil},
	"Endpoints":                        {core_endpoint.Strategy, nil},
	"Event":                            {core_event.Strategy, nil},
	"LimitRange":                       {core_limitrange.Strategy, nil},
	"Namespace":                        {core_namespace.Strategy, core_namespace.StatusStrategy},
	"Node":                             {core_node.Strategy, core_node.StatusStrategy},
	"PersistentVolume":                 {core_persistentvolume.Strategy, core_persistentvolume.StatusStrategy},
	"PersistentVolumeClaim":            {core_persistentvolumeclaim.Strategy, core_persistentvolumeclaim.StatusStrategy},
	"Pod":                              {core_pod.Strategy, core_pod.StatusStrategy},
	"PodTemplate":                      {core_podtemplate.Strategy, nil},
	"ReplicationController":            {core_replicationcontroller.Strategy, core_replicationcontroller.StatusStrategy},
	"ResourceQuota":                    {core_resourcequota.Strategy, core_resourcequota.StatusStrategy},
	"Secret":                           {core_secret.Strategy, nil},
	"Service":                          {core_service.Strategy, core_service.StatusStrategy},
	"ServiceAccount":                   {core_serviceaccount.Strategy, nil},
	"EndpointSlice":                    {discovery_endpointslice.Strategy, nil},
	"FlowSchema":                       {flowcontrol_flowschema.Strategy, flowcontrol_flowschema.StatusStrategy},
	"PriorityLevelConfiguration":       {flowcontrol_prioritylevelconfiguration.Strategy, flowcontrol_prioritylevelconfiguration.StatusStrategy},
	"Ingress":                          {networking_ingress.Strategy, networking_ingress.StatusStrategy},
	"IngressClass":                     {networking_ingressclass.Strategy, nil},
	"IPAddress":                        {networking_ipaddress.Strategy, nil},
	"NetworkPolicy":                    {networking_networkpolicy.Strategy, nil},
	"ServiceCIDR":                      {networking_servicecidr.Strategy, networking_servicecidr.StatusStrategy},
	"RuntimeClass":                     {node_runtimeclass.Strategy, nil},
	"PodDisruptionBudget":              {policy_poddisruptionbudget.Strategy, policy_poddisruptionbudget.StatusStrategy},
	"ClusterRole":                      {rbac_clusterrole.Strategy, nil},
	"ClusterRoleBinding":               {rbac_clusterrolebinding.Strategy, nil},
	"Role":                             {rbac_role.Strategy, nil},
	"RoleBinding":                      {rbac_rolebinding.Strategy, nil},
	"DeviceClass":                      {resource_deviceclass.Strategy, nil},
	"DeviceTaintRule":                  {resource_devicetaintrule.Strategy, resource_devicetaintrule.StatusStrategy},
	"ResourceClaim":                    {resource_resourceclaim.NewStrategy(nil, anybody), resource_resourceclaim.NewStatusStrategy(resource_resourceclaim.NewStrategy(nil, anybody))},
	"ResourceClaimTemplate":            {resource_resourceclaimtemplate.NewStrategy(nil), nil},
	"ResourceSlice":                    {resource_resourceslice.Strategy, nil},
	"PriorityClass":                    {scheduling_priorityclass.Strategy, nil},
	"PodGroup":                         {scheduling_podgroup.NewStrategy(), scheduling_podgroup.NewStatusStrategy(scheduling_podgroup.NewStrategy())},
	"Workload":                         {scheduling_workload.Strategy, nil},
	"StorageVersionMigration":          {storagemigration_storagemigration.Strategy, storagemigration_storagemigration.StatusStrategy},
	"CSIDriver":                        {storage_csidriver.Strategy, nil},
	"CSINode":                          {storage_csinode.Strategy, nil},
	"CSIStorageCapacity":               {storage_csistoragecapacity.Strategy, nil},
	"StorageClass":                     {storage_storageclass.Strategy, nil},
	"VolumeAttachment":                 {storage_volumeattachment.Strategy, storage_volumeattachment.StatusStrategy},
	"VolumeAttributesClass":            {storage_volumeattributesclass.Strategy, nil},
}

// parts has the update strategies of the subresources that exist for only one kind.
var parts = map[string]rest.RESTUpdateStrategy{
	"approval":            certificates_certificates.ApprovalStrategy,
	"ephemeralcontainers": core_pod.EphemeralContainersStrategy,
	"resize":              core_pod.ResizeStrategy,
}

func init() {
	apiregistration_install.Install(legacyscheme.Scheme)
}
