/**
 * A controller creates all pods of a template with the same body. Until such an object gets its name and identity, its write is the same
 * as that of the others, so they share that work.
 */
import { createBoundedMap } from '@flotilla/base';
import type { KubeObject } from '../object.ts';
import type { WriteRequest } from './object-write.ts';

interface Template {
  /** All that the result depends on, besides the body. */
  readonly circumstances: readonly unknown[];
  readonly object: KubeObject;
  readonly warnings: readonly string[];
}

const templates = createBoundedMap<string, Template>(256);
const bodyMaxLength = 32 * 1024;

/**
 * Whether other requests are likely to have the same body, and the result would differ only in the time of its one manager. Custom
 * resources are left out, because their writes may call webhooks.
 */
export function isFromTemplate({ body, decoded, target: { kind } }: WriteRequest): boolean {
  if (!kind.codec.isCompiled || kind.resource.strategy.defaultTimes || decoded || body.length > bodyMaxLength)
    return false;
  return body.includes('"generateName"') && !body.includes('"managedFields"');
}

/**
 * Returns the result of `compute` for this request or for an equal one, and repeats its warnings.
 * @param dependencies whatever else `compute` depends on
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
