/**
 * Lets cached objects share their equal parts. The pods of one template differ in a few names, addresses and times; their
 * labels, owners, containers and tolerations need to be in memory only once. Each object stays complete.
 */
import { type KubeObject, controllerOf } from '@flotilla/api';
import { createBoundedMap } from '@flotilla/base';

const controllersMax = 16_384;
/** The uid in an owner reference can be any text. Longer ones name no controller, and are not remembered. */
const uidMaxLength = 64;
/** Deeper parts are not shared. Some objects hold arbitrary JSON, which could exhaust the stack. */
const depthMax = 16;

/**
 * Makes a transform for one informer. It compares an object with the last one of the same controller, or else with the
 * last one of all, and replaces its equal parts in place.
 */
export function sharingParts<T extends KubeObject>(): (object: T) => T {
  // A deleted object must not stay in memory only because it was the last of its controller.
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

/** Replaces the parts of `value` that `model` has too. @returns whether both have the same JSON, with the same order of keys. */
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
