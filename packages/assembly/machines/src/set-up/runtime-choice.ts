/** The checks and the advice of `init` and `join` about the container runtime. */
import { existsSync } from 'node:fs';
import type { MachineRecord } from '@flotilla/cluster';
import { checkContainerd, listContainerdPods } from '@flotilla/runtime';
import { cniPluginsProblem } from '../requirements.ts';

const defaultSocket = '/run/containerd/containerd.sock';
const maxNamedPods = 3;

/** @param isResumed an earlier attempt of the same command may have started pods */
export async function runtimeProblems(
  runtime: MachineRecord['runtime'],
  { isResumed }: { readonly isResumed: boolean },
): Promise<readonly string[]> {
  if (runtime.type !== 'containerd') return [];
  const problem =
    (await checkContainerd(runtime.endpoint)) ??
    cniPluginsProblem() ??
    (isResumed ? undefined : await foreignPodsProblem(runtime.endpoint));
  return problem === undefined ? [] : [`--runtime containerd: ${problem}`];
}

/** A kubelet stops and removes every pod of its runtime that its own cluster does not know. */
async function foreignPodsProblem(endpoint: string): Promise<string | undefined> {
  const pods = await listContainerdPods(endpoint);
  if (pods.length === 0) return undefined;
  const more = pods.length > maxNamedPods ? ` and ${pods.length - maxNamedPods} more` : '';
  return (
    `containerd holds pods of another cluster (${pods.slice(0, maxNamedPods).join(', ')}${more}), which this node would remove: ` +
    'take the machine out of that cluster first (`kubeadm reset`, or `crictl rmp --all --force` for pods that are left over), or use --runtime sandbox'
  );
}

/** The advice for a machine that gets the sandbox by default. Undefined unless `--runtime containerd` would pass the checks. */
export async function suggestContainerd(): Promise<string | undefined> {
  if (!existsSync(defaultSocket)) return undefined;
  const problems = await runtimeProblems(
    { type: 'containerd', endpoint: `unix://${defaultSocket}` },
    { isResumed: false },
  );
  if (problems.length > 0) return undefined;
  return "pods will run in Flotilla's sandbox. This machine also has a usable containerd: to run them there, run `flotilla leave`, and repeat this command with `--runtime containerd`";
}
