/**
 * Applies the settings of `ContainerConfig` that containerd's CRI does not support. Resource limits, mount flags and
 * network settings are written into a container's OCI spec after it is created and before it starts. A custom stop
 * signal is sent directly, because containerd before 2.1 supports only the image's stop signal.
 */
import { lchownSync } from 'node:fs';
import { constants } from 'node:os';
import { type Clock, OperatingError, poll } from '@flotilla/base';
import type { ContainerConfig, Mount } from '@flotilla/cri';
import { parseSignal } from '@flotilla/linux';
import { runtime } from '@flotilla/wire/cri';
import { tmpfsOptions } from '../tmpfs-options.ts';
import { type CriClient, withRuntimeErrors, isNotFound, unlessGone } from './cri-client.ts';
import { stopSignalAnnotation } from './to-wire.ts';

/** The fields of an OCI runtime spec that this file reads or changes. */
interface OciSpec {
  process: { env?: string[]; rlimits?: { type: string; soft: number; hard: number }[] };
  mounts: { destination: string; type?: string; source?: string; options?: string[] }[];
  linux: {
    namespaces: { type: string; path?: string }[];
    sysctl?: Record<string, string>;
    resources?: { pids?: { limit: number } };
  };
}

/** The value that represents RLIM_INFINITY. The real value is 2^64 - 1, which a JavaScript number rounds to 2^64. */
const unlimited = 2 ** 64;
const resolverPath = '/etc/resolv.conf';
const exitPollMs = 100;

/**
 * Writes the settings that CRI cannot express into the OCI spec of a container that has been created but not started.
 * @throws OperatingError `INVALID_CONTAINER` if the spec cannot be read, edited or written
 */
export async function completeSpec({ native }: CriClient, id: string, config: ContainerConfig): Promise<void> {
  const { rlimits = [], max_pids: maxPids, mounts, network } = config;
  for (const { host_path: path, owner, tmpfs } of mounts) if (owner && !tmpfs) lchownSync(path, owner.uid, owner.gid);
  const editsProcess = rlimits.length > 0 || maxPids !== undefined || config.unset_envs !== undefined;
  if (!editsProcess && !mounts.some(needsEdit) && !network) return;
  const read = (containerId: string): Promise<string> =>
    withRuntimeErrors(native.readSpec(containerId), 'INVALID_CONTAINER');
  const ownerSpec = network?.type === 'container' ? await read(network.container_id) : undefined;
  await withRuntimeErrors(native.writeSpec(id, editSpec(await read(id), config, ownerSpec)), 'INVALID_CONTAINER');
}

/** CRI has `recursive_read_only`, but only since containerd 2.0, and only for a mount without propagation. */
function needsEdit({ flags, tmpfs, recursive_read_only, omits_submounts }: Mount): boolean {
  return [flags, tmpfs, recursive_read_only, omits_submounts].some(Boolean);
}

/**
 * Returns the OCI spec `text` with the config's limits, variables, mount flags and network applied. All specs are JSON text.
 * @param ownerText the OCI spec of the container whose network namespace this container joins
 * @throws OperatingError `INVALID_CONTAINER` if that container has no network namespace to join
 */
export function editSpec(text: string, config: ContainerConfig, ownerText?: string): string {
  const { rlimits = [], max_pids: maxPids, mounts, network } = config;
  const spec = JSON.parse(text) as OciSpec;
  const amount = (limit: number): number => (limit === -1 ? unlimited : limit);
  spec.process.rlimits = [
    ...(spec.process.rlimits ?? []).filter(({ type }) => rlimits.every((wanted) => wanted.type !== type)),
    ...rlimits.map(({ type, soft, hard }) => ({ type, soft: amount(soft), hard: amount(hard) })),
  ];
  const unset = new Set(config.unset_envs);
  for (const { key } of config.envs) unset.delete(key);
  if (spec.process.env) spec.process.env = spec.process.env.filter((one) => !unset.has(one.replace(/=.*/s, '')));
  if (maxPids !== undefined) spec.linux.resources = { ...spec.linux.resources, pids: { limit: maxPids } };
  const byPath = new Map(mounts.map((mount) => [mount.container_path, mount]));
  spec.mounts = spec.mounts.map((mount) => {
    const { destination, options = [] } = mount;
    const wanted = byPath.get(destination);
    if (wanted?.tmpfs)
      return { destination, type: 'tmpfs', source: 'tmpfs', options: tmpfsOptions(wanted, wanted.owner) };
    if (!wanted || !needsEdit(wanted)) return mount;
    const kept = options.map((option) => (option === 'rbind' && wanted.omits_submounts ? 'bind' : option));
    return { ...mount, options: [...kept, ...(wanted.flags ?? []), ...(wanted.recursive_read_only ? ['rro'] : [])] };
  });
  const others = spec.linux.namespaces.filter(({ type }) => type !== 'network');
  if (network?.type === 'loopback') {
    spec.linux.namespaces = [...others, { type: 'network' }];
    spec.linux.sysctl = { ...spec.linux.sysctl, 'net.ipv4.ip_unprivileged_port_start': '0' };
  }
  if (ownerText !== undefined) {
    const owner = JSON.parse(ownerText) as OciSpec;
    const namespace = owner.linux.namespaces.find(({ type }) => type === 'network');
    if (!namespace?.path) throw new OperatingError('INVALID_CONTAINER', 'the other container has no network to share');
    spec.linux.namespaces = [...others, namespace];
    const resolver = owner.mounts.filter(({ destination }) => destination === resolverPath);
    spec.mounts = [
      ...spec.mounts.filter(({ destination }) => destination !== resolverPath),
      ...resolver.map((mount) => ({ ...mount, options: ['rbind', 'rprivate', 'ro'] })),
    ];
  }
  return JSON.stringify(spec).replaceAll(/(?<="(?:soft|hard)":)18446744073709552000/g, String(2n ** 64n - 1n));
}

/**
 * Stops a container with the stop signal from its config, or else with the stop signal of its image. A failure rejects
 * with an RpcError.
 */
export async function stopWithSignal(
  { client, clock }: { readonly client: CriClient; readonly clock: Clock },
  { container_id, timeout }: { readonly container_id: string; readonly timeout: number },
): Promise<void> {
  const statusIfRunning = async () => {
    const answer = await client.runtime.ContainerStatus({ container_id }).catch((error: unknown) => {
      if (isNotFound(error)) return undefined;
      throw error;
    });
    return answer?.status?.state === runtime.v1.ContainerState.CONTAINER_RUNNING ? answer.status : undefined;
  };
  const deadlineMs = clock.monotonicMs() + timeout * 1000;
  const name = timeout > 0 ? (await statusIfRunning())?.annotations?.[stopSignalAnnotation] : undefined;
  if (name !== undefined) {
    const signal = parseSignal(name);
    await unlessGone(client.native.kill(container_id, typeof signal === 'number' ? signal : constants.signals[signal]));
    const timeoutMs = deadlineMs - clock.monotonicMs();
    await poll(async () => !(await statusIfRunning()), { clock, interval: exitPollMs, timeoutMs });
  }
  await unlessGone(
    client.runtime.StopContainer({ container_id, timeout: name === undefined ? Math.ceil(timeout) : 0 }),
  );
}
