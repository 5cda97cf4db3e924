/**
 * Exports the protobuf messages for OpenAPI documents. This is a separate package entry point, because only code that
 * generates such documents needs them.
 */
export { openapi } from '../gen/openapi.js';
