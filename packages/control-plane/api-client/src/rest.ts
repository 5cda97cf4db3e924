/** The bare REST connection, for callers that build their own paths. It loads none of the kinds. */
export { type RestConnection, type RestRequest, openRestConnection, readText } from './transport/rest-connection.ts';
export { restPath, restQuery } from './transport/rest-path.ts';
