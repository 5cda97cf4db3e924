/**
 * The basic operations with which the soak test creates and deletes workloads. Elections and a busy machine can make
 * any request fail, so each one is safe to repeat.
 */
import type { KubeObject } from '@flotilla/api';
import { type ResourceType, unlessNotFound } from '@flotilla/api-client';
import { until } from '@flotilla/base/test/support/until';
import { type SoakCluster, type SoakMachine, hostEnvironment } from './clusters.ts';

/** An object to create, with its resource type in place of `apiVersion` and `kind`. */
export interface Draft {
  readonly type: ResourceType;
  readonly metadata: { readonly name: string; readonly namespace?: string };
  readonly [field: string]: unknown;
}

/**
 * Calls `attempt` until it neither throws nor returns false.
 * @param what completes "timed out waiting until …"
 * @throws after the timeout of `until`, with the error of the last attempt in the message
 */
export function persist(what: string, attempt: () => Promise<unknown>): Promise<void> {
  return until(what, async () => (await attempt()) !== false, { pauseMs: 500, retryOn: () => true });
}

/** Creates the objects in order, with server-side apply. */
export async function applyAll({ api }: SoakCluster, drafts: readonly Draft[]): Promise<void> {
  for (const { type, ...fields } of drafts) {
    const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`;
    const object: KubeObject = { apiVersion, kind: type.kind, ...fields };
    await persist(`${type.kind} ${fields.metadata.name} is applied`, () => api.resource(type).apply(object));
  }
}

/** Deletes the objects, and waits until they are gone. */
export async function deleteAll({ api }: SoakCluster, drafts: readonly Draft[]): Promise<void> {
  for (const { type, metadata } of drafts) {
    await persist(`${type.kind} ${metadata.name} is deleted`, () =>
      unlessNotFound(api.resource(type).delete(metadata)),
    );
  }
  for (const { type, metadata } of drafts) {
    const isGone = async () => (await unlessNotFound(api.resource(type).get(metadata))) === undefined;
    await persist(`${type.kind} ${metadata.name} is gone`, isGone);
  }
}

/** Runs a shell script in the machine's home directory, with the variables that `etcdctl` needs. Returns its trimmed stdout. */
export function runOn({ host, state }: SoakMachine, script: string, ...args: readonly string[]): Promise<string> {
  return host.sh(`cd; export TMPDIR=${hostEnvironment.TMPDIR}; . ${state}/etcdctl.env; ${script}`, ...args);
}

/** Returns the command line of kubectl for the cluster's first machine. */
export function kubectlCommand({ machines, scratch }: SoakCluster, ...args: readonly string[]): readonly string[] {
  return ['kubectl', `--kubeconfig=${machines[0].state}/kubeconfig`, `--cache-dir=${scratch}/kubectl`, ...args];
}
