/** Reads untyped JSON. */
export { type JsonObject as Fields, recordsInList, stringOrEmpty } from '@flotilla/base';
