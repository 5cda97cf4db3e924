/** Test helpers that run a pod to completion on a `KubeletBench`, and read its output and Events. */
import { type Container, type PodSpec, events, isFinished } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import { type KubeletBench, readContainerLog } from './kubelet-bench.ts';

/**
 * Runs a pod and returns the output of its container `main`, or the reason why the pod or that container did not start.
 */
export async function runPod(
  bench: KubeletBench,
  name: string,
  spec: Partial<PodSpec> & Pick<PodSpec, 'containers'>,
): Promise<string> {
  await bench.createPod(name, { restartPolicy: 'Never', terminationGracePeriodSeconds: 0, ...spec });
  const read = async (): Promise<string | undefined> => {
    const pod = await bench.pod(name);
    const { reason, message, containerStatuses } = pod?.status ?? {};
    const { waiting, terminated } = containerStatuses?.find((one) => one.name === 'main')?.state ?? {};
    if (reason !== undefined) return `${reason}: ${message}`;
    if (pod && isFinished(pod)) return terminated?.message ?? (await readContainerLog(bench, name));
    return waiting?.message ?? (await findEvent(bench, name, 'FailedCreatePodSandBox'));
  };
  // An empty log is a result too.
  const { output } = await until<{ output: string } | undefined>(() =>
    read().then((output) => (output === undefined ? undefined : { output })),
  );
  return output;
}

/** Returns the message of the pod's Event with the given reason, or undefined if no such Event has been written yet. */
export async function findEvent(bench: KubeletBench, pod: string, wanted: string): Promise<string | undefined> {
  const { items } = await bench.client.resource(events).list({ namespace: 'default' });
  return items.find(({ involvedObject, reason }) => involvedObject.name === pod && reason === wanted)?.message;
}

type MountSettings = Partial<NonNullable<Container['volumeMounts']>[number]>;

/**
 * Returns the spec of a pod whose only container mounts hostPath volumes. `paths` maps each path in the container to a
 * path on the node.
 */
export function withHostPaths(
  container: Container,
  paths: Readonly<Record<string, string>>,
  settings: MountSettings = {},
) {
  const entries = Object.entries(paths).map(([mountPath, path], index) => ({ name: `v${index}`, mountPath, path }));
  return {
    volumes: entries.map(({ name, path }) => ({ name, hostPath: { path } })),
    containers: [
      { ...container, volumeMounts: entries.map(({ name, mountPath }) => ({ name, mountPath, ...settings })) },
    ],
  };
}
