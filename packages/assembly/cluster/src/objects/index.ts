/** `@flotilla/cluster/objects`: the API objects that a cluster keeps for itself. */
export { ensureObject, keepObjects, keepReconciled } from './ensure-object.ts';
export { defaultStorageClass } from './storage-class.ts';
export { type WantedObject, bindClusterRole, grantClusterRole, groupSubject, userSubject } from './wanted-objects.ts';
export { waitForControllers } from './wait-for-controllers.ts';
