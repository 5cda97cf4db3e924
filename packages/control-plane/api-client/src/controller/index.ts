/**
 * The entry point `@flotilla/api-client/controller`, which runs a controller with one function call. It is separate
 * from the package's main entry point because it loads the metrics server.
 */
export type { Credentials } from '../credentials/context-credentials.ts';
export { type CredentialSources, findCredentials } from '../credentials/find-credentials.ts';
export type { AdmissionContext, Denial } from '../webhooks/admission.ts';
export { type ConvertedFields, type VersionConversion, conversion } from '../webhooks/conversion.ts';
export type { ReadonlyApiClient } from '../webhooks/readonly-client.ts';
export type { WebhookOptions } from '../webhooks/server.ts';
export { type StatusCondition, conditionsSchema, mergeConditions } from './conditions.ts';
export type { EndpointAddress } from './endpoints.ts';
export { type ManifestOptions, operatorManifests, printManifests } from './manifests.ts';
export { type ControllerDefinition, defineController } from './options.ts';
export type { Permission, ReconcileContext, ReconcilerOptions } from './reconciler.ts';
export { type ControllerOptions, type SetupOptions, runController, startController } from './run-controller.ts';
export { type ControllerSetup, type ControllerTerm, type QueueOptions, runTerm } from './term.ts';
export { type SelectedKind, type TriggerOptions, type WatchedKind, generationChanged } from './triggers.ts';
