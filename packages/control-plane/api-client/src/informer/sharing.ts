/**
 * Saves memory by letting cached objects share their identical parts. Pods from one template differ only in a few
 * names, addresses and timestamps, so their labels, owners, containers and tolerations need to be in memory only once.
 * Each object still has all its fields.
 */
import { type KubeObject, controllerOf } from '@flotilla/api';
import { createBoundedMap } from '@flotilla/base';

const controllersMax = 16_384;
/**
 * The maximum length of an owner uid that is cached. An owner reference can contain any string as its uid, but a longer
 * uid cannot belong to a real controller.
 */
const uidMaxLength = 64;
/**
 * The maximum nesting depth down to which identical parts of cached objects are deduplicated. Some objects hold
 * arbitrary JSON, and unlimited recursion could overflow the stack.
 */
const depthMax = 16;

/**
 * Creates a memory-saving transform for one informer. The transform compares each object with the previous object that
 * has the same controller (or, if there is none, with the previous object overall). It then replaces the identical
 * parts of the new object, in place, with references to the previous object's parts.
 */
export function sharingParts<T extends KubeObject>(): (object: T) => T {
  // The map holds weak references, so that a deleted object is not kept in memory just because it was the last one seen
  // for its controller.
  const siblings = createBoundedMap<string, WeakRef<T>>(controllersMax);
  let last: T | undefined;
  return (object) => {
    const uid = controllerOf(object)?.uid;
    share(object, (uid === undefined ? undefined : siblings.get(uid)?.deref()) ?? last, depthMax);
    if (uid !== undefined && uid.length <= uidMaxLength) siblings.set(uid, new WeakRef(object));
    return (last = object);
  };
}

type Parts = Record<string, unknown>;

const hasParts = (value: unknown): value is Parts => typeof value === 'object' && value !== null;

/**
 * Replaces each part of `value` that is identical in `model` with a reference to the part in `model`.
 * @returns true if `value` and `model` serialize to the same JSON, including the order of keys
 */
function share(value: unknown, model: unknown, depth: number): boolean {
  if (value === model) return true;
  if (!hasParts(value) || !hasParts(model) || depth === 0) return false;
  if (Array.isArray(value)) return Array.isArray(model) && shareItems(value, model, depth);
  if (Array.isArray(model)) return false;
  const modelKeys = Object.keys(model);
  let isSame = true;
  let count = 0;
  for (const key in value) {
    const isInPlace = modelKeys[count++] === key;
    const part = isInPlace || Object.hasOwn(model, key) ? model[key] : undefined;
    if (share(value[key], part, depth - 1)) value[key] = part;
    else isSame = false;
    isSame &&= isInPlace;
  }
  return isSame && count === modelKeys.length;
}

function shareItems(items: unknown[], model: readonly unknown[], depth: number): boolean {
  let isSame = items.length === model.length;
  for (let i = 0; i < items.length && i < model.length; i++) {
    if (share(items[i], model[i], depth - 1)) items[i] = model[i];
    else isSame = false;
  }
  return isSame;
}
