/**
 * Finds, for `flotilla status`, the pods that have lost a Secret or token volume and keep running without it, because
 * `restartPolicy: Never` prevents the kubelet from restarting them.
 */
import { type Finding, events, pods } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { errorMessageOf, timeoutSignal } from '@flotilla/base';
import type { CheckContext } from '@flotilla/status';

export async function findLostVolumes(
  context: Pick<CheckContext, 'api' | 'timeoutMs' | 'signal'>,
): Promise<readonly Finding[]> {
  const { api } = context;
  const signal = AbortSignal.any([context.signal, timeoutSignal(context.timeoutMs)]);
  try {
    const { items } = await api.resource(events).list({ fieldSelector: 'reason=VolumeLost', signal });
    const reported = new Map(items.map(({ involvedObject }) => [involvedObject.uid, involvedObject]));
    const findings = [...reported.values()].map(async ({ namespace = '', name = '', uid }): Promise<Finding[]> => {
      const pod = await unlessNotFound(api.resource(pods).get({ namespace, name }, { signal }));
      const runs = pod !== undefined && pod.metadata.uid === uid && pod.status?.phase === 'Running';
      if (!runs || pod.spec.restartPolicy !== 'Never') return [];
      const cause = `pod ${namespace}/${name} runs without its Secrets and tokens, which another program has removed from /dev/shm`;
      const remedy =
        'create the pod again; if a logout has caused this, `loginctl enable-linger` prevents the next time';
      return [{ code: 'workload-down', subject: `pod/${namespace}/${name}`, cause, remedy }];
    });
    return (await Promise.all(findings)).flat();
  } catch (error) {
    const cause = `did not check the pods' volumes: ${errorMessageOf(error)}`;
    return [{ code: 'not-checked', subject: 'cluster', cause, remedy: 'try again, perhaps with a longer --timeout' }];
  }
}
