/** The parts that the `flotilla` command shares with the test cluster: untyped requests and discovery. README.md lists the other entry points. */
export { type KubeConnection, connectionTo, openKubeConnection, successful } from './kube/connection.ts';
export { type ApiResource, discoverResources, findKind, findResource, resourcePath } from './kube/discovery.ts';
export { type Fields, recordsInList, stringOrEmpty } from './kube/fields.ts';
export { inApplyOrder, serverSideApply } from './kube/server-side-apply.ts';
