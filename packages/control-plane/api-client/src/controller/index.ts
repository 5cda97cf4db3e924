/** One call that runs a controller, as `@flotilla/api-client/controller`. It is an entry of its own because it loads the metrics server. */
export { type CredentialSources, type Credentials, findCredentials } from './credentials.ts';
export type { EndpointAddress } from './endpoints.ts';
export type { ReconcileContext, ReconcilerOptions, WatchedKind } from './reconciler.ts';
export { type ControllerOptions, type SetupOptions, runController, startController } from './run-controller.ts';
export { type ControllerSetup, type ControllerTerm, type QueueOptions, runTerm } from './term.ts';
