/** The credentials for registries that a pod names: Secrets with the `config.json` of Docker, in either of its forms. */
import type { Pod } from '@flotilla/api';
import { type Credentials, parseDockerConfig } from '@flotilla/oci';
import { readConfigObject } from '../pod/config-objects.ts';
import { recordAbout, type PodSurroundings } from '../worker/surroundings.ts';

const keys = ['.dockerconfigjson', '.dockercfg'];

/** A Secret that is absent or has other content is only reported to the pod's owner: the image may not need it. */
export async function readPullSecrets(
  surroundings: PodSurroundings,
  pod: Pod,
  signal: AbortSignal,
): Promise<readonly Credentials[]> {
  const namespace = pod.metadata.namespace ?? 'default';
  const found: Credentials[] = [];
  const unusable: string[] = [];
  for (const { name = '' } of pod.spec.imagePullSecrets ?? []) {
    const secret = { kind: 'secret', namespace, name, optional: true } as const;
    const values = (await readConfigObject(surroundings.client, secret, signal))?.values;
    const text = keys.map((key) => values?.get(key)).find((value) => value !== undefined);
    const credentials = text && parseDockerConfig(text.toString());
    if (credentials) found.push(credentials);
    else unusable.push(name);
  }
  if (unusable.length > 0) {
    const message =
      `Unable to retrieve some image pull secrets (${unusable.join(', ')}); ` +
      'attempting to pull the image may not succeed.';
    recordAbout(surroundings, pod, { type: 'Warning', reason: 'FailedToRetrieveImagePullSecret', message });
  }
  return found;
}
