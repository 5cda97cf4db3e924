/**
 * Exports the parsing and validation code shared by the local cluster config and the machine config, so that both use
 * the same keys and error messages.
 */
export { checkStoreTimings, timingSchemas, apiServerFlagList } from './common-fields.ts';
export { parseConfigDocument } from './config-document.ts';
