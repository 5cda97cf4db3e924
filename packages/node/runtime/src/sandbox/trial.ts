/**
 * Checks whether the current user can run pods in the sandbox runtime on this machine. No sysctl answers that reliably,
 * so the check starts a trial pod.
 */
import { randomUUID } from 'node:crypto';
import { mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  type EndStep,
  errorCodeOf,
  endAfter,
  endAll,
  errorMessageOf,
  silentLogger,
  systemClock,
  findTemporaryDirectory,
  shellWord,
} from '@flotilla/base';
import { hostImage, type RuntimeService } from '@flotilla/cri';
import { missingPackages, registerCleanupHook, removeTreeScript } from '@flotilla/linux';
import { abisOfMachine } from './init/syscalls.ts';
import { openSandboxRuntime } from './sandbox-runtime.ts';
import { openClusterNamespaces, type OwnedNamespaces } from '../namespaces/cluster-namespaces.ts';

/**
 * Explains why the sandbox runtime does not work on this machine, and how to fix that. `reason` and `remedy` are
 * sentences without a final period.
 */
export interface SandboxUnavailable {
  readonly works: false;
  readonly reason: string;
  readonly remedy: string;
}

/**
 * Checks that the sandbox runtime works by running a trial pod in temporary namespaces, which takes about 100 ms. It
 * leaves nothing behind, even if this process is killed.
 */
export async function trySandbox(): Promise<{ readonly works: true } | SandboxUnavailable> {
  const trial = await tryClusterNamespaces();
  if (trial.works) await trial.namespaces.close();
  return trial.works ? { works: true } : trial;
}

/**
 * Creates the cluster's namespaces and runs a trial pod in them. Returns the namespaces, which are empty again, or the
 * reason why they do not work. A caller that is about to start a container anyway can skip the trial pod with
 * `startsPod: false`.
 */
export async function tryClusterNamespaces({ startsPod = true } = {}): Promise<
  { readonly works: true; readonly namespaces: OwnedNamespaces } | SandboxUnavailable
> {
  if (process.platform !== 'linux') {
    return { works: false, reason: 'only Linux has namespaces', remedy: 'use a Linux machine' };
  }
  if (abisOfMachine().length === 0) {
    return {
      works: false,
      reason: `the sandbox does not support ${process.arch}`,
      remedy: 'use an x64 or arm64 machine',
    };
  }
  const missing = missingPackages();
  if (missing.length > 0) {
    const reason = `required programs are not installed (${missing.join(', ')})`;
    return { works: false, reason, remedy: `install the packages ${missing.join(', ')}` };
  }
  try {
    return { works: true, namespaces: await (startsPod ? openTestedNamespaces() : openClusterNamespaces()) };
  } catch (error) {
    if (errorCodeOf(error) === undefined) throw error;
    const reason = errorMessageOf(error);
    return { works: false, reason, remedy: remedyFor(readSetting, reason) };
  }
}

async function openTestedNamespaces(): Promise<OwnedNamespaces> {
  const namespaces = await openClusterNamespaces();
  try {
    await startTrialPod(namespaces);
    return namespaces;
  } catch (error) {
    return await endAfter(error, [() => namespaces.close()]);
  }
}

/**
 * A shell script that removes the directory of the trial pod, which checks that the sandbox runtime works. It retries
 * because the pod may keep writing for a moment after the process that owns its namespaces has died.
 */
const removal = `for attempt in 1 2 3 4 5; do (${removeTreeScript}) && break; sleep 1; done`;

async function startTrialPod(namespaces: OwnedNamespaces): Promise<void> {
  // Register the cleanup before making the directory, so that a kill at any moment leaves no directory behind.
  const directory = join(findTemporaryDirectory(), `flotilla-trial-${randomUUID()}`);
  const cleanup = registerCleanupHook(removal, [directory]);
  const endings: EndStep[] = [() => cleanup.execute()];
  try {
    mkdirSync(directory, { mode: 0o700 });
    const runtime = await openSandboxRuntime({
      namespaces,
      directory: join(directory, 'runtime'),
      owner: { clusterId: 'trial', nodeName: 'trial' },
      podCidr: '10.244.0.0/24',
      imageDirectory: join(directory, 'images'),
      clock: systemClock,
      logger: silentLogger,
    });
    endings.unshift(() => runtime.close());
    await runTrue(runtime.containers, directory);
  } finally {
    await endAll(endings);
  }
}

async function runTrue(containers: RuntimeService, directory: string): Promise<void> {
  const metadata = { name: 'trial', uid: 'trial', namespace: 'default', attempt: 0 };
  const common = { metadata, labels: {}, annotations: {} };
  const sandbox = { ...common, hostname: 'trial', log_directory: directory, port_mappings: [] };
  const { pod_sandbox_id: id } = await containers.runPodSandbox({ config: sandbox });
  const container = { image: { image: hostImage }, command: ['true'], args: [], working_dir: '', envs: [], mounts: [] };
  const { container_id: containerId } = await containers.createContainer({
    pod_sandbox_id: id,
    config: { ...common, ...container, log_path: '' },
    sandbox_config: sandbox,
  });
  await containers.startContainer({ container_id: containerId });
  await containers.removePodSandbox({ pod_sandbox_id: id });
}

/** Reads a sysctl by its path below /proc/sys. Returns undefined if it does not exist. */
export type ReadSetting = (path: string) => string | undefined;

export const readSetting: ReadSetting = (path) => {
  try {
    return readFileSync(join('/proc/sys', path), 'utf8').trim();
  } catch {
    // A sysctl that is missing or unreadable is not treated as a cause of failure.
    return undefined;
  }
};

/**
 * The sysctls that can forbid user namespaces. Each entry has the path, the value that forbids them, and the assignment
 * that allows them.
 */
const forbidding = [
  ['kernel/apparmor_restrict_unprivileged_userns', '1', 'kernel.apparmor_restrict_unprivileged_userns=0'],
  ['kernel/unprivileged_userns_clone', '0', 'kernel.unprivileged_userns_clone=1'],
  ['user/max_user_namespaces', '0', 'user.max_user_namespaces=10000'],
] as const;

/** Returns the sysctl assignments that must be made on this machine to allow user namespaces. */
export function missingSysctls(read: ReadSetting): readonly string[] {
  return forbidding.flatMap(([path, value, assignment]) => (read(path) === value ? assignment : []));
}

/** Returns the remedy for a failed trial pod, based on its error and on the sysctls that are known to forbid user namespaces. */
export function remedyFor(read: ReadSetting, reason = ''): string {
  // `ip link add` prints this error when the kernel cannot load the module for the link type.
  if (reason.includes('Unknown device type'))
    return 'run: sudo modprobe -a veth bridge    # if that fails, reboot after a kernel upgrade, or install its modules';
  const words = missingSysctls(read).map(shellWord).join(' ');
  if (words !== '') return `run: sudo sysctl -w ${words}`;
  return (
    'if this is a container, start it with ' +
    '--security-opt seccomp=unconfined --security-opt apparmor=unconfined --security-opt systempaths=unconfined'
  );
}
