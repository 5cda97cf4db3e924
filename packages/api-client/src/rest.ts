/** The REST connection by itself, for callers that ask by path. It loads none of the kinds. */
export { type RestRequest, openRestConnection, readText } from './transport/rest-connection.ts';
export { restPath, restQuery } from './transport/rest-path.ts';
