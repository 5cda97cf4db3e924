/** Reads untyped JSON. */
export { type JsonObject as Fields, listOf, textOf } from '@flotilla/base';
