/** `--timeout` of the commands that stop services. A workload deletes its pods without a grace period of its own, so the pods carry it. */
import { type Pod, dockerAnnotations, isFinished, isTerminating, pods, stopTimeoutSeconds } from '@flotilla/api';
import { unlessNotFound } from '@flotilla/api-client';
import { OperatingError, isRecord } from '@flotilla/base';
import type { ServiceState, Site } from './project-state.ts';

/**
 * Calls `stop`, which makes the service's pods end, and gives them this long between the stop signal and SIGKILL.
 * @param seconds undefined leaves them their own grace period
 * @throws OperatingError `COMPOSE_UNSUPPORTED` if the cluster would not honor it; nothing is stopped then
 */
export async function withStopTimeout<T>(
  site: Site,
  { service, seconds }: { readonly service: ServiceState; readonly seconds: number | undefined },
  stop: () => Promise<T>,
): Promise<T> {
  const running = service.pods.filter((pod) => !isFinished(pod));
  if (seconds === undefined) {
    // A restart that was interrupted while it waited for a dependency has left its timeout on the pods.
    const marked = running.filter((pod) => !isTerminating(pod) && stopTimeoutSeconds(pod) !== undefined);
    await Promise.all(marked.map((pod) => unlessNotFound(annotate(site, pod, null))));
    return stop();
  }
  try {
    await Promise.all(running.map((pod) => unlessNotFound(setTimeoutOf(site, pod, seconds))));
    return await stop();
  } catch (error) {
    // The pods go on, and a later stop must not inherit this timeout.
    await Promise.allSettled(running.map((pod) => annotate(site, pod, null)));
    throw error;
  }
}

async function setTimeoutOf(site: Site, pod: Pod, seconds: number): Promise<void> {
  const resource = site.api.resource(pods);
  // A replica that drains gets its stop signal only afterwards.
  const total = seconds === 0 ? 0 : seconds + (pod.spec.containers[0]?.lifecycle?.preStop?.sleep?.seconds ?? 0);
  const gracePeriodSeconds = Math.max(1, total);
  await annotate(site, pod, String(total));
  // A grace period that has begun can only be shortened.
  if (isTerminating(pod)) return void (await resource.delete(pod.metadata, { gracePeriodSeconds }));
  const tried: unknown = await resource.delete(pod.metadata, {}, { dryRun: true });
  const granted = isRecord(tried) && isRecord(tried['metadata']) && tried['metadata']['deletionGracePeriodSeconds'];
  // A pod that does not run gets no grace period.
  if (!granted || granted === gracePeriodSeconds) return;
  throw new OperatingError(
    'COMPOSE_UNSUPPORTED',
    "the cluster's API server can't change a pod's stop timeout: restart the cluster with this version of Flotilla, or use `compose stop`",
  );
}

function annotate({ api }: Site, { metadata }: Pod, value: string | null): Promise<Pod> {
  const body = { metadata: { annotations: { [dockerAnnotations.stopTimeout]: value } } };
  return api.resource(pods).patch(metadata, { type: 'application/merge-patch+json', body });
}
