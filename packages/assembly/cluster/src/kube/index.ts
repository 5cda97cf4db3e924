/**
 * Exports the resolution of resource names and server-side apply, which work with objects of any kind. They are used by the `flotilla`
 * command, by the test cluster, and to apply a directory of manifests.
 */
export { findKind, findResource } from './resource-names.ts';
export { type JsonObject as Fields, recordsInList, stringOrEmpty } from '@flotilla/base';
export { inApplyOrder } from './server-side-apply.ts';
export { applyLikeKubectl } from './apply-like-kubectl.ts';
