/**
 * The messages of OpenAPI documents: a separate entry point, because only code that writes such a document needs them.
 */
export { openapi } from '../gen/openapi.js';
