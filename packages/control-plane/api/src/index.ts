/**
 * The resource kinds, and the code that decodes, validates and patches their objects. This file is the package's entry
 * point.
 */
export { accessReviewScope, readAccessReview } from './expressions/access-review.ts';
export { claimsScope, readUser, userScope } from './expressions/claims.ts';
export { conditionScope, conditionScopeWithParams, policyScope, readNamespace } from './expressions/admission.ts';
export type { PolicyScope } from './expressions/admission.ts';
export { scopeWith } from './expressions/environment.ts';
export {
  authorizerType,
  authorizerValue,
  PendingDecision,
  resourceCheckValue,
} from './expressions/library/authorizer.ts';
export type { Answers, Decision, AuthorizationCheck } from './expressions/library/authorizer.ts';
export { celValueToJson } from './expressions/patch-types.ts';
export { parseAmounts, subtractAmounts, toResourceList, addAmounts } from './amounts.ts';
export type { Amounts } from './amounts.ts';
export { findCondition, isReady } from './conditions.ts';
export type { Codec } from './schema/codec.ts';
export { bodyType, decodeObject, decodeBody, sameWhenStored } from './decode-body.ts';
export type { BodyType, FieldValidation } from './decode-body.ts';
export { groupDiscoveryList } from './discovery/aggregated.ts';
export type { ResourceDiscovery, GroupDiscovery, GroupDiscoveryList } from './discovery/aggregated.ts';
export { discoveredResources } from './discovery/listed-resources.ts';
export { groupsInOrder } from './discovery/priority.ts';
export type { Priority, VersionOfGroup } from './discovery/priority.ts';
export { apiVersions, apiGroupList, apiGroup, apiResourceList } from './discovery/legacy.ts';
export { humanDuration, age } from './units/duration.ts';
export {
  fieldErrorText,
  requiredField,
  invalidField,
  forbidden as forbiddenField,
  notSupported as unsupportedField,
} from './field-error.ts';
export type { FieldError } from './field-error.ts';
export { parsePercent, scaledValue } from './units/int-or-percent.ts';
export { gitVersion, kubernetesVersion } from './kubernetes-version.ts';
export {
  kindRegistry,
  apiVersionOf,
  parseApiVersion,
  liveKinds,
  derivedFromKinds,
} from './registration/kind-registry.ts';
export type { KindRegistry, LiveKinds } from './registration/kind-registry.ts';
export type { GroupVersionKind, GroupVersionResource, Cell, Column, Conversion, Kind } from './kind.ts';
export { defineKind } from './registration/define-kind.ts';
export {
  mutatingWebhookConfigurations,
  validatingWebhookConfigurations,
} from './kinds/admissionregistration/webhook-configurations.ts';
export { mutatingAdmissionPolicies, validatingAdmissionPolicies } from './kinds/admissionregistration/policies.ts';
export {
  mutatingAdmissionPolicyBindings,
  validatingAdmissionPolicyBindings,
} from './kinds/admissionregistration/policy-bindings.ts';
export { typeWarnings } from './kinds/admissionregistration/type-warnings.ts';
export { controllerRevisions } from './kinds/apps/controller-revision.ts';
export { daemonSets } from './kinds/apps/daemon-set.ts';
export { statefulSets } from './kinds/apps/stateful-set.ts';
export { horizontalPodAutoscalers, scalingBehavior } from './kinds/autoscaling/horizontal-pod-autoscaler.ts';
export { cronJobs } from './kinds/batch/cron-job.ts';
export { jobs } from './kinds/batch/job.ts';
export { parseSchedule } from './kinds/batch/schedule.ts';
export { endpoints } from './kinds/core/endpoints.ts';
export { persistentVolumeClaims } from './kinds/core/persistent-volume-claim.ts';
export { persistentVolumes } from './kinds/core/persistent-volume.ts';
export { replicationControllers } from './kinds/core/replication-controller.ts';
export { podDisruptionBudgets } from './kinds/policy/pod-disruption-budget.ts';
export { deployments } from './kinds/apps/deployment.ts';
export { replicaSets } from './kinds/apps/replica-set.ts';
export { type RequestedCertificate, requestedCertificate } from './kinds/certificates/signing-request.ts';
export { leases } from './kinds/coordination/lease.ts';
export { configMaps } from './kinds/core/config-map.ts';
export { events } from './kinds/core/event.ts';
export { legacyTokenLabels, legacyTokenTracking } from './kinds/core/legacy-token.ts';
export { limitRanges } from './kinds/core/limit-range.ts';
export { resourceQuotas } from './kinds/core/resource-quota.ts';
export { namespaceFinalizer, namespaces } from './kinds/core/namespace.ts';
export { nodes } from './kinds/core/node.ts';
export { pods } from './kinds/core/pod.ts';
export { secrets } from './kinds/core/secret.ts';
export { serviceAccounts } from './kinds/core/service-account.ts';
export { services } from './kinds/core/service.ts';
export { appArmorPrefix, withAppArmorFields } from './pod/profile-annotations.ts';
export { sourceRangesOf } from './kinds/core/service-validation.ts';
export { isApiService, isUnproxiedApiService } from './service/api-service.ts';
export { hasHealthCheck, hasNodePorts } from './kinds/core/service-defaults.ts';
export { validateClusterIps } from './kinds/core/service-validation.ts';
export { endpointSlices } from './kinds/discovery/endpoint-slice.ts';
export {
  csiDrivers,
  csiNodes,
  csiStorageCapacities,
  volumeAttachments,
  volumeAttributesClasses,
} from './kinds/storage/csi.ts';
export { clusterRoleBindings, roleBindings } from './kinds/rbac/bindings.ts';
export { clusterRoles, roles } from './kinds/rbac/roles.ts';
export { deviceTaintRules } from './kinds/resource/device-taint-rule.ts';
export { podGroups } from './kinds/scheduling/pod-group.ts';
export { workloads } from './kinds/scheduling/workload.ts';
export { deviceClasses, resourceClaimTemplates, resourceClaims } from './kinds/resource/resource-claims.ts';
export { resourceSlices } from './kinds/resource/resource-slice.ts';
export { tokenReviews } from './kinds/authentication/reviews.ts';
export { subjectAccessReviews } from './kinds/authorization/reviews.ts';
export {
  type BootstrapToken,
  parseBootstrapToken,
  clusterInfoSignature,
  serverTokenHash,
  parseServerToken,
  serverTokens,
} from './kinds/core/bootstrap-token.ts';
export {
  type NodeKeyUse,
  boundKeys,
  isRevokedIdentity,
  nodeAddressKey,
  nodeAddressKeys,
  nodeIdentityPlace,
  nodeKeyExtra,
  nodeOfIdentity,
  nodeUidKey,
  revokedKeyName,
  revokedNodeKeys,
} from './kinds/core/node-identity.ts';
export { certificateSigningRequests } from './kinds/certificates/certificate-signing-request.ts';
export { clusterTrustBundles } from './kinds/certificates/cluster-trust-bundle.ts';
export { podCertificateRequests } from './kinds/certificates/pod-certificate-request.ts';
export { storageVersionMigrations } from './kinds/storagemigration/storage-version-migration.ts';
export { accessReviewErrors } from './kinds/authorization/access-review-errors.ts';
export { nodeMetrics, podMetrics } from './kinds/metrics/usage.ts';
export { ingresses } from './kinds/networking/ingress.ts';
export { networkPolicies } from './kinds/networking/network-policy.ts';
export { ipAddresses, serviceCidrs } from './kinds/networking/service-addresses.ts';
export { flowSchemas } from './kinds/flowcontrol/flow-schema.ts';
export { priorityLevelConfigurations } from './kinds/flowcontrol/priority-level.ts';
export {
  type BackendProtocol,
  type IngressSettings,
  hasRegexPaths,
  isHostWide,
  judgeIngressAnnotations,
  listServiceProtections,
} from './ingress/annotations.ts';
export { type IngressBlock, findIngressBlocks, isAcmeChallenge } from './ingress/blocks.ts';
export { explainCloudRestriction } from './ingress/cloud-restrictions.ts';
export { explainUnservedIngress, findIngressClass, isOwnIngressClass, ownIngresses } from './ingress/classes.ts';
export { ingressClasses } from './kinds/networking/ingress-class.ts';
export { runtimeClasses } from './kinds/node/runtime-class.ts';
export { priorityClasses, userPriorityMax } from './kinds/scheduling/priority-class.ts';
export { storageClasses } from './kinds/storage/storage-class.ts';
export { deepEqual, inOrder } from './object-rules.ts';
export type * from './object.ts';
export { loadDescriptions } from './openapi/descriptions.ts';
export type { Descriptions } from './openapi/descriptions.ts';
export { openApiDocument, openApiPath } from './openapi/document.ts';
export { type Steps, atOnce } from './steps.ts';
export { openApiV2Document } from './openapi/v2/document.ts';
export type {
  OpenApiV2Document,
  OpenApiV2Operation,
  OpenApiV2Parameter,
  OpenApiV2PathItem,
  OpenApiV2Response,
  OpenApiV2Schema,
} from './openapi/v2/shape.ts';
export { controllerReference, controllerOf, isControlledBy } from './owner.ts';
export { jsonMaxDepth, parseJson } from './schema/parse-json.ts';
export { FailedTest, applyJsonPatch } from './patch/json-patch.ts';
export { applyMergePatch } from './patch/merge-patch.ts';
export { applyPatchType, patchObject } from './patch/patch-object.ts';
export type { PatchType, PatchRequest } from './patch/patch-object.ts';
export { applyStrategicMergePatch } from './patch/strategic-merge-patch.ts';
export { clashingHostPort, hostPortsOf } from './scheduling/host-ports.ts';
export {
  type FitCheck,
  type FitRejection,
  fitRejection,
  findResourceShortage,
  isBackedByClaim,
} from './pod/node-fit.ts';
export { declaredFeatures, restartAllContainersFeature } from './pod/node-features.ts';
export { matchingRestartAction, mayRestartAll, restartsAfter } from './pod/lifecycle.ts';
export { isFinished } from './pod/phase.ts';
export { isMirrorPod, mirrorPodAnnotation } from './pod/annotations.ts';
export { type NamedObjects, namedObjects } from './pod/named-objects.ts';
export { podResources } from './pod/total-requests.ts';
export { podTemplateHash, stableJson } from './pod/template-hash.ts';
export { podSummary } from './pod/pod-summary.ts';
export { decodeProtobuf } from './protobuf/decode.ts';
export {
  encodeProtobuf,
  encodeWatchFrame,
  frameProtobufItems,
  protobufItemEncoder,
  hasProtobuf,
} from './protobuf/encode.ts';
export { objectJson } from './protobuf/go-json.ts';
export { fromKubeApiserver, isProtobuf } from './storage/kube-apiserver.ts';
export { protobufMaxFields } from './protobuf/wire-reader.ts';
export { withPodLevelDefaults } from './pod/pod-level-defaults.ts';
export { batchResources, isBatchPod, productionPriority, qosClassOf } from './pod/qos.ts';
export {
  parseQuantity,
  formatQuantity,
  canonicalQuantity,
  compareQuantities,
  addQuantities,
  subtractQuantities,
  quantityUnits,
  quantityMillis,
} from './units/quantity.ts';
export type { Quantity } from './units/quantity.ts';
export { attributesClassNamesOf, isCounted, isInScope, missingForQuota } from './quota/scopes.ts';
export { type DeviceContext, claimedPodName } from './quota/devices.ts';
export { countsTowards, isResourceClaims, quotaUsage } from './quota/usage.ts';
export { nameAlphabet, generatedName } from './random-name.ts';
export {
  bindingModel,
  connectOptionsModels,
  deleteOptionsModel,
  evictionModel,
  tokenRequestModel,
} from './request-bodies.ts';
export {
  type DefinitionSource,
  customKinds,
  definitionSource,
  isServed,
  buildVersionKinds,
} from './custom/kind/custom-kinds.ts';
export type { ConversionOf } from './custom/kind/custom-kinds.ts';
export { plainConversion, readStoredObject, withoutUnknown } from './custom/kind/conversion.ts';
export { labelProblems } from './validation/metadata.ts';
export { atDeletionStep, cleanupFinalizer, withoutCleanup } from './custom/definition/deletion.ts';
export { nextStatus } from './custom/definition/next-status.ts';
export {
  apiServiceName,
  apiServices,
  findAvailableCondition,
  localAvailability,
} from './kinds/apiregistration/api-service.ts';
export { customResourceDefinitions } from './kinds/apiextensions/custom-resource-definition.ts';
export { decode, fillNullLists } from './schema/decode.ts';
export type { Decoded } from './schema/decode.ts';
export { loadModel } from './schema/model-of.ts';
export type { Field, Model, Schema } from './schema/schema.ts';
export { parseFieldSelector, matchesFields } from './selector/field-selector.ts';
export type { FieldRequirements } from './selector/field-selector.ts';
export {
  everything,
  nothing,
  matchesLabels,
  requirementsOfMap,
  compileRequirement,
  compileLabelSelector,
  labelSelectorText,
} from './selector/label-selector.ts';
export type { LabelOperator, LabelRequirements } from './selector/label-selector.ts';
export { parseLabelSelector } from './selector/parse-label-selector.ts';
export { type SelectorResult, compileDeviceSelector } from './scheduling/device-selector.ts';
export { namedNodes, requiredNodeMatcher, selectorMatcher, termMatcher } from './scheduling/node-selector.ts';
export type { NodeMatcher } from './scheduling/node-selector.ts';
export { tolerates } from './scheduling/toleration.ts';
export type { ClaimPlace, ComposeService, DashboardAnswers } from './explain/dashboard-answers.ts';
export { type Readiness, assessReadiness } from './readiness.ts';
export { queryFlag } from './query-flag.ts';
export type { Part, Resource, Subresource, Verb } from './resource.ts';
export { byVersion, servedColumns, servedSubresources, servesVerb } from './served-version.ts';
export {
  addressHolder,
  defaultEnforceAnnotation,
  enforcedLevel,
  heldAddresses,
  serviceAddresses,
} from './service/address-holders.ts';
export {
  type ExternalIpRules,
  collectClusterIps,
  externalIpAllowList,
  judgeExternalIps,
  parseAllowList,
  requestedExternalIps,
} from './service/external-ips.ts';
export { internalAddressOf, isBehindNat, probeAddressIn, tunnelAddressIn } from './service/node-addresses.ts';
export {
  type TunnelReport,
  type TunnelStage,
  hasSwitchedToTunnel,
  isServerNode,
  isWireguardKey,
  readTunnelReport,
  serverLabel,
  tunnelAnnotation,
} from './service/tunnel-report.ts';
export { namedPort } from './service/named-ports.ts';
export { portEndpoints } from './service/port-endpoints.ts';
export type { PortEndpoint } from './service/port-endpoints.ts';
export {
  type AddressSettings,
  addressSettings,
  isPublicAddress,
  isServableAddress,
  parseAddressSettings,
  publicAddressesAnnotation,
  publicAddressesMax,
  publicAddressesOf,
} from './service/published-addresses.ts';
export {
  type StatusReason,
  ApiError,
  alreadyExists,
  badRequest,
  conflict,
  deletedStatus,
  expired,
  forbidden,
  generateNameConflict,
  gone,
  internalError,
  invalidObject,
  isConflict,
  isReason,
  leaderFenced,
  methodNotAllowed,
  notAcceptable,
  notFound,
  objectModified,
  requestEntityTooLarge,
  resourceVersionTooLarge,
  serverTimeout,
  serviceUnavailable,
  statusCodes,
  statusWithoutReason,
  timeout,
  tooManyRequests,
  unauthorized,
  unknownResource,
  unprocessable,
  unsupportedMediaType,
} from './status.ts';
export type { GroupResource } from './status.ts';
export { classifyRejection, portInUseCause } from './explain/rejections.ts';
export { missingRequest, probeFailure } from './explain/status-messages.ts';
export { buildTable } from './table.ts';
export type { IncludeObject, Table } from './table.ts';
export { kinds, builtinKinds } from './kinds/index.ts';
export type * from './stats-summary.ts';
export type * from './store-members.ts';
export {
  type ElectionReport,
  type ElectionStatus,
  type ElectionChange,
  builtinElections,
  isBuiltinElection,
  electionProblem,
  termOfLease,
  leaseOfTerm,
} from './elections.ts';
export {
  type Finding,
  type FindingCode,
  type IngressProbeResult,
  type StatusReport,
  describeCoverage,
  findingCodes,
  ingressProbeHeader,
  isWorkloadFinding,
  statusPath,
} from './findings.ts';
export { formatDate, microTimestamp, timestamp } from './units/time.ts';
export {
  checkDeleteOptions,
  decideDeletion,
  isTerminating,
  livesOn,
  rejectUnsafeDelete,
  unsafeDeleteOption,
} from './write/deletion.ts';
export type { Deletion } from './write/deletion.ts';
export { matchToRequestUrl, checkNewObject, checkPreconditions, newUid, withDistinctOwners } from './write/metadata.ts';
export { objectWrite } from './write/object-write.ts';
export type { ObjectWrite, Settled, WriteDependencies, WriteRequest } from './write/object-write.ts';
export { groupResourceOf } from './write/target.ts';
export type { Target } from './write/target.ts';
export { servedPart } from './write/served-part.ts';
export type { ServedPart } from './write/served-part.ts';
export { applyConfiguration, managersOfWrite, trackUpdate } from './apply/managed-fields.ts';
export { withFields } from './apply/unowned.ts';
export { withCreator } from './apply/managed-fields.ts';
export { parseManagedFields, storedIfUnchanged, withManagers } from './apply/managers.ts';
export { lastAppliedAnnotation } from './apply/last-applied.ts';
export {
  type FieldSet,
  emptySet,
  fieldsOutside,
  intersectFieldSets,
  isEmptySet,
  setOfPaths,
  subtractFieldSet,
  unionOfAll,
} from './apply/field-set.ts';
export type { Configuration } from './apply/managed-fields.ts';
export type { Manager, Writer } from './apply/managers.ts';
export {
  addonProblem,
  addonSettings,
  hostRecordPrefix,
  ingressControllerName,
  ingressUser,
  isAddonEnabled,
  registryHosting,
  registryHostingData,
  readRegistryHost,
} from './addons.ts';
export type { AddonSwitch } from './addons.ts';
export {
  awaitingDataAnnotation,
  awaitsData,
  isBeingRestored,
  nodeSettingsAnnotation,
  restoringLabel,
  stopPodsAnnotation,
} from './metadata-keys.ts';
export { defaultClassAmong, storageClassMarks } from './default-class.ts';
export {
  isReclaimable,
  localProvisioner,
  nodeVolumesPath,
  provisionedByAnnotation,
  everyNode,
  removedVolumesAnnotation,
  volumeDirectoryName,
  volumeNodeLabel,
  volumePerNodeAnnotation,
  provisionerFinalizer,
} from './volume/local-provisioner.ts';
export {
  type TrashRecord,
  claimMetadataAnnotation,
  claimOfDirectory,
  cleansClaimAnnotation,
  encodeClaimMetadata,
  encodeTrashRecord,
  isCleanupPod,
  resumeClaimAnnotation,
  suspendedClaimRemedy,
  suspendedClaimsAnnotation,
} from './volume/local-volume-disk.ts';
export {
  type VolumeHold,
  createdVolumesAnnotation,
  directoriesAnnotation,
  directoryOnNode,
  holdAnnotation,
  holdTimeoutMs,
  missingVolumeRemedy,
  missingVolumesAnnotation,
  movedFromAnnotation,
  nodeOfVolume,
  placeOnNode,
  readHold,
  recordedDirectories,
  withAnnotations,
} from './volume/local-volume-records.ts';
export { claimNamesOf, ephemeralClaimName, singleWriterModeOf } from './volume/pod-claims.ts';
export {
  bindCompletedAnnotation,
  boundByControllerAnnotation,
  isBound,
  isReservedFor,
  matchingVolume,
  volumeMismatch,
  selectedNodeAnnotation,
  storageClassNameOf,
} from './volume/volume-match.ts';
export {
  type DockerHealthcheck,
  type Probes,
  healthcheckProbes,
  secondsToBecomeHealthy,
  withoutExpansion,
} from './docker/healthcheck.ts';
export { type NetworkMember, dockerNetworkLabels, findNetworkMembers, listDockerNetworks } from './docker/networks.ts';
export {
  type DockerMountOptions,
  type DockerOptions,
  type DockerReplica,
  type HostEntry,
  type MountFlag,
  type Ulimit,
  hostGateway,
  isHostsName,
  isKernelHostname,
  isUlimit,
  kernelMaxPids,
  mountFlagNames,
  dockerOptionsOf,
  encodeDockerOptions,
  hasValidDockerOptions,
  readDockerOptions,
  replicaCreatedReason,
  ulimitNames,
  toShortContainerId,
} from './docker/options.ts';
export { dockerAnnotation } from './docker/annotation.ts';
export { type DockerCommand, encodeDockerCommand, parseDockerCommand, replicaLogParameter } from './docker/commands.ts';
export {
  failedPostStartHook,
  healthcheckPendingCondition,
  isPaused,
  pausedCondition,
  imageHealthcheckCondition,
  missingBindSource,
  missingImageVolumes,
  readStartError,
} from './docker/reports.ts';
export {
  type DockerServiceOptions,
  dockerServiceOptionsOf,
  encodeDockerServiceOptions,
} from './docker/service-options.ts';
export { sharedReclaimPolicyAnnotation, sharedVolumeLabel, sharedVolumeOf } from './volume/local-provisioner.ts';
export { dnsLabelProblems } from './validation/names.ts';
export { isExtended } from './validation/resource-names.ts';
export {
  type Annotation,
  type Label,
  type QualifiedName,
  deadNodeAnnotation,
  fencedRenewalAnnotation,
  encryptAnnotation,
  keepIdAnnotation,
  hubLabel,
  networkReport,
  nodeReport,
  networkLabelPrefix,
  podFaultAnnotation,
  podFaults,
  serviceLabel,
  starvationAnnotation,
} from './metadata-keys.ts';
export { matchRegexPath, regexPathSteps } from './ingress/regex-paths.ts';
export { isEncryptedLikeSecrets } from './storage/encrypted-definitions.ts';
