/** Contains the container runtime checks of `init` and `join`, and their advice on choosing a runtime. */
import { existsSync } from 'node:fs';
import type { MachineRecord } from '@flotilla/cluster';
import { cniConfigFile } from '@flotilla/network';
import { tryUnpacking } from '@flotilla/oci';
import { checkContainerd, listContainerdPods, readCniDirectories } from '@flotilla/runtime';
import { cniDirectory, cniPluginsProblem } from '../requirements.ts';

const defaultSocket = '/run/containerd/containerd.sock';
const maxNamedPods = 3;

/**
 * Returns the problems that prevent the use of the chosen runtime.
 * @param isResumed true if an earlier attempt of the same command may have started pods, so that existing pods are not
 *   a problem
 */
export async function runtimeProblems(
  runtime: MachineRecord['runtime'],
  { isResumed, allowsCni = false }: { readonly isResumed: boolean; readonly allowsCni?: boolean },
): Promise<readonly string[]> {
  if (runtime.type !== 'containerd') {
    const failure = await tryUnpacking();
    return failure === undefined ? [] : [`image layers can't be unpacked (${failure}): install GNU tar`];
  }
  const problem =
    (await checkContainerd(runtime.endpoint)) ??
    cniPluginsProblem(await readCniDirectories(runtime.endpoint)) ??
    (isResumed ? undefined : await foreignPodsProblem(runtime.endpoint)) ??
    (allowsCni ? undefined : foreignCniProblem());
  return problem === undefined ? [] : [`--runtime containerd: ${problem}`];
}

function foreignCniProblem(): string | undefined {
  const file = cniConfigFile(cniDirectory);
  if (file === undefined) return undefined;
  return `the plugins of ${file} would replace Flotilla's pod network and its firewall rules: move that file away, or add --cni-plugins to use them`;
}

/**
 * Returns a problem if containerd already has pods, because a kubelet stops and removes every pod in its runtime that
 * does not belong to its own cluster.
 */
async function foreignPodsProblem(endpoint: string): Promise<string | undefined> {
  const pods = await listContainerdPods(endpoint);
  if (pods.length === 0) return undefined;
  const more = pods.length > maxNamedPods ? ` and ${pods.length - maxNamedPods} more` : '';
  return (
    `containerd holds pods of another cluster (${pods.slice(0, maxNamedPods).join(', ')}${more}), which this node would remove: ` +
    'take the machine out of that cluster first (`kubeadm reset`, or `crictl rmp --all --force` for pods that are left over), or use --runtime sandbox'
  );
}

/**
 * Returns a hint about containerd for a machine that uses the sandbox runtime by default. Returns undefined unless
 * `--runtime containerd` would pass the checks.
 */
export async function suggestContainerd(): Promise<string | undefined> {
  if (!existsSync(defaultSocket)) return undefined;
  const problems = await runtimeProblems(
    { type: 'containerd', endpoint: `unix://${defaultSocket}` },
    { isResumed: false },
  );
  if (problems.length > 0) return undefined;
  return "pods will run in Flotilla's sandbox. This machine also has a usable containerd: to run them there, run `flotilla leave`, and repeat this command with `--runtime containerd`";
}
