/** Untyped requests and discovery, for objects of any kind. The `flotilla` command, the test cluster and a folder of manifests use them. */
export { type KubeConnection, connectionTo, openKubeConnection, bodyOrThrow } from './connection.ts';
export { type ApiResource, discoverResources, findKind, findResource, resourcePath } from './discovery.ts';
export { type JsonObject as Fields, recordsInList, stringOrEmpty } from '@flotilla/base';
export { inApplyOrder, serverSideApply } from './server-side-apply.ts';
