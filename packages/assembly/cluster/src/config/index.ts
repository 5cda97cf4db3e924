/** The parts that the config of a local cluster and that of a machine share, so that they have the same keys and the same messages. */
export { checkStoreTimings, timingSchemas, apiServerFlagList } from './common-fields.ts';
export { type ConfigDocument, parseConfigDocument } from './config-document.ts';
export { boolean, integer, mapping, mustBe, namedComponents, oneOf, text, withDefault } from './field-schemas.ts';
