/**
 * An entry point with only the low-level REST connection, for callers that build their own request paths. It does not
 * load the definitions of any kinds.
 */
export { type RestConnection, type RestRequest, openRestConnection, readText } from './transport/rest-connection.ts';
export { restPath, restQuery } from './transport/rest-path.ts';
