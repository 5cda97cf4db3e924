/**
 * Caches the decoding and defaulting of identical create requests. A controller creates all pods of a template with the
 * same request body, so their processing is the same until each pod gets its name and UID.
 */
import { createBoundedMap } from '@flotilla/base';
import type { KubeObject } from '../object.ts';
import type { WriteRequest } from './object-write.ts';

interface Template {
  /** The inputs that the cached result depends on, apart from the request body. */
  readonly circumstances: readonly unknown[];
  readonly object: KubeObject;
  readonly warnings: readonly string[];
}

const templates = createBoundedMap<string, Template>(256);
const bodyMaxLength = 32 * 1024;

/**
 * Returns true if the result of a create request is worth caching: other requests are likely to have the same body, and
 * their results would differ only in the timestamp in `managedFields`. Custom resources are excluded, because their
 * writes may call webhooks.
 */
export function isFromTemplate({ body, decoded, target: { kind } }: WriteRequest): boolean {
  if (!kind.codec.isCompiled || kind.resource.strategy.defaultTimes || decoded || body.length > bodyMaxLength)
    return false;
  return body.includes('"generateName"') && !body.includes('"managedFields"');
}

/**
 * Returns the cached result of `compute` for an identical earlier request and replays its warnings, or else runs
 * `compute` and caches the result.
 * @param dependencies any other values that the result of `compute` depends on.
 */
export function sharedByTemplate(
  request: WriteRequest,
  dependencies: readonly unknown[],
  compute: (request: WriteRequest) => KubeObject,
): KubeObject {
  const { body, target, fieldManager, fieldValidation } = request;
  const circumstances = [target.kind, target.namespace, fieldManager, fieldValidation, ...dependencies];
  const known = templates.get(body);
  if (known?.circumstances.every((one, index) => one === circumstances[index])) {
    for (const warning of known.warnings) request.warn(warning);
    return known.object;
  }
  const warnings: string[] = [];
  const warn = (text: string): void => {
    warnings.push(text);
    request.warn(text);
  };
  const object = compute({ ...request, warn });
  templates.set(body, { circumstances, object, warnings });
  return object;
}
