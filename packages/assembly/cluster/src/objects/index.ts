/** `@flotilla/cluster/objects`: the API objects that a cluster keeps for itself. */
export { ensure, keepObjects, keepReconciled } from './ensure-object.ts';
export { defaultStorageClass } from './storage-class.ts';
export { type WantedObject, bindClusterRole, grant, groupSubject, userSubject } from './wanted-objects.ts';
export { waitForControllers } from './wait-for-controllers.ts';
