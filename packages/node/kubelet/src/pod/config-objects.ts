/** ConfigMaps and Secrets of a pod's namespace, as the API server has them at the moment. */
import { configMaps, secrets } from '@flotilla/api';
import { isNotFound, type ApiClient } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';

export interface ConfigObjectKey {
  readonly kind: 'configmap' | 'secret';
  readonly namespace: string;
  readonly name: string;
}

export interface ConfigObjectName extends ConfigObjectKey {
  /** An absent object is then no error. */
  readonly optional: boolean;
}

export interface ConfigObject {
  /** Its `resourceVersion`. */
  readonly revision: string | undefined;
  readonly values: ReadonlyMap<string, Buffer>;
}

/**
 * Reads an object; undefined when an optional one is absent.
 * @throws OperatingError `CONTAINER_CONFIG` when it is absent
 */
export async function readConfigObject(
  client: ApiClient,
  { kind, namespace, name, optional }: ConfigObjectName,
  signal: AbortSignal,
): Promise<ConfigObject | undefined> {
  try {
    return kind === 'configmap'
      ? await readConfigMap(client, { namespace, name }, signal)
      : await readSecret(client, { namespace, name }, signal);
  } catch (error) {
    if (!isNotFound(error)) throw error;
    if (optional) return undefined;
    throw new OperatingError('CONTAINER_CONFIG', `${kind} "${name}" not found`, { cause: error });
  }
}

interface InNamespace {
  readonly namespace: string;
  readonly name: string;
}

async function readConfigMap(client: ApiClient, at: InNamespace, signal: AbortSignal): Promise<ConfigObject> {
  const { metadata, data, binaryData } = await client.resource(configMaps).get(at, { signal });
  const values = new Map<string, Buffer>();
  for (const [key, text] of Object.entries(data ?? {})) values.set(key, Buffer.from(text));
  for (const [key, base64] of Object.entries(binaryData ?? {})) values.set(key, Buffer.from(base64, 'base64'));
  return { revision: metadata.resourceVersion, values };
}

async function readSecret(client: ApiClient, at: InNamespace, signal: AbortSignal): Promise<ConfigObject> {
  const { metadata, data } = await client.resource(secrets).get(at, { signal });
  const values = new Map(Object.entries(data ?? {}).map(([key, base64]) => [key, Buffer.from(base64, 'base64')]));
  return { revision: metadata.resourceVersion, values };
}
