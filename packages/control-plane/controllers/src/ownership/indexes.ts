/** Indexes to find the dependents of an owner: by the uid of their controller, or by namespace if they have none. */
import { type KubeObject, controllerOf } from '@flotilla/api';
import type { Index } from '../caches/caches.ts';

/** Indexes objects by the uid of their controlling owner. */
export const byController: Index<KubeObject> = {
  name: 'controller',
  valuesOf: (object) => {
    const uid = controllerOf(object)?.uid;
    return uid === undefined ? [] : [uid];
  },
};

/** Indexes the objects that have no controlling owner by namespace. */
export const uncontrolled: Index<KubeObject> = {
  name: 'uncontrolled',
  valuesOf: (object) => (controllerOf(object) ? [] : [object.metadata.namespace ?? '']),
};
