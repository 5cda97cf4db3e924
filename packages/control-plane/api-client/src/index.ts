/**
 * The entry point of the API client package. It exports the typed client, informers, the work queue, leader election
 * with fencing, and the Event recorder.
 */
export {
  type ApiClient,
  type ApiClientOptions,
  type ApiClientTls,
  type ApplyOptions,
  type ChangeOptions,
  type InNamespace,
  type ObjectName,
  type PatchOptions,
  type ResourceClient,
  type ResourceType,
  type SubresourceClient,
  clientOver,
  createRestClient,
} from './client/client.ts';
export { createApiClient, createRenewableClient } from './client/open-client.ts';
export type { Manifest, ManifestValue, QuantityField, QuantityValue } from './client/manifest.ts';
export type { CallObserver } from './transport/observed-transport.ts';
export type { LogSink } from './log-sink.ts';
export type { Candidate, ElectionService, CampaignResult, GrpcAccess } from './transport/election-service.ts';
export { isRenewableFence } from './transport/renewable-fence.ts';
export type { Replication } from './election/election.ts';
export {
  ApiError,
  apiUnreachable,
  isAlreadyExists,
  isConflict,
  isExpired,
  isForbidden,
  isInvalid,
  isLeaderFenced,
  isNamespaceTerminating,
  isNotFound,
  isTooManyRequests,
  isUnimplemented,
  isUnreachable,
  unlessAlreadyExists,
  unlessForbidden,
  unlessNotFound,
} from './transport/errors.ts';
export {
  type EventDraft,
  type EventRecorder,
  type EventRecorderOptions,
  type EventSubject,
  createEventRecorder,
} from './event-recorder.ts';
export {
  type CallFailure,
  type CallSelector,
  type CallVerb,
  type ClientFaults,
  type FaultyClient,
  withFaults,
} from './faults.ts';
export {
  type Indexer,
  type Indexers,
  type ReadonlyIndexer,
  createIndexer,
  namespaceIndex,
} from './informer/indexer.ts';
export { type InformerFactory, type KindInformerOptions, createInformerFactory } from './informer/informer-factory.ts';
export {
  type ChangeHandlers,
  type Informer,
  type InformerOptions,
  createInformer,
  withoutManagedFields,
} from './informer/informer.ts';
export { awaitCondition } from './informer/await-condition.ts';
export { sharingParts } from './informer/sharing.ts';
export { createServiceAccountClient } from './client/service-account-client.ts';
export { setAddons } from './client/addon-settings.ts';
export { keyOf, nameKey, nameOfKey, parseResourceVersion } from './client/keys.ts';
export { type KubeconfigOptions, buildKubeconfig, loadKubeconfig } from '@flotilla/base/kubeconfig';
export {
  type LeaderElector,
  type LeaderElectorOptions,
  type LeaderTerm,
  createLeaderElector,
} from './election/leader-elector.ts';
export { type MemoryCall, type MemoryServer, createMemoryServer } from './memory/memory-server.ts';
export { type Discovery, type ServedResource, discoverResources } from './client/served-resources.ts';
export { bindPod, evictPod, readScale, writeScale } from './client/subresources.ts';
export {
  type BearerToken,
  type CallOptions,
  type CredentialPlugin,
  type Fence,
  type GetOptions,
  type IssuedCredential,
  type ListOptions,
  type ObjectList,
  type Patch,
  type PatchType,
  type ReadHints,
  type ResourceRef,
  type RestOnlyOptions,
  type Selectors,
  type Transport,
  type WatchEvent,
  type WatchOptions,
  type Write,
  type WriteOptions,
  authorizationHeader,
  postOver,
} from './transport/transport.ts';
export { type WorkQueue, type WorkQueueOptions, createWorkQueue } from './work-queue/work-queue.ts';
export { type Reconcile, type Requeue, type WorkersOptions, runWorkers } from './work-queue/workers.ts';
export {
  type VolumeAnswers,
  type VolumeFrame,
  decodeVolumeFrames,
  encodeVolumeFrame,
  maxPieceBytes,
} from './client/volume-protocol.ts';
export { waitForControllers } from './wait-for-controllers.ts';
