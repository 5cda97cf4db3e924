/**
 * The entry point `@flotilla/cluster/objects`. It exports the code that creates and reconciles the API objects that the
 * cluster itself needs.
 */
export { ensureObject, keepObjects, keepReconciled } from './ensure-object.ts';
export { defaultStorageClass } from './storage-class.ts';
export { type WantedObject, bindClusterRole, grantClusterRole, groupSubject, userSubject } from './wanted-objects.ts';
