/**
 * An entry point for the REST API: the low-level connection, for paths that are not resources, and what commands need
 * beside the typed client.
 */
export { streamPodLog } from './client/pod-log.ts';
export { discoverResources } from './client/served-resources.ts';
export { explainApiError, throwExplained } from './transport/explain-error.ts';
export { type RestConnection, type RestRequest, openRestConnection, readText } from './transport/rest-connection.ts';
export { restPath } from './transport/rest-path.ts';
