/** Implements `flotilla node add`, `stop` and `start`, which change the nodes of a running local cluster. */
import { OperatingError, systemClock } from '@flotilla/base';
import { type LocalNodeContext, addLocalNode, startLocalNode, stopLocalNode } from '@flotilla/local-cluster/nodes';
import { type TimeoutFlag, createPodWait } from '../terminal/pod-wait.ts';
import {
  type ClusterChoice,
  chooseMachine,
  chooseRunning,
  localClusterOfKubeconfig,
} from '../cluster-choice/choose-cluster.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { withClient } from '../cluster-choice/with-client.ts';

export interface AddFlags extends ClusterChoice {
  readonly label?: readonly string[];
  readonly taint?: readonly string[];
}

export async function add(name: string | undefined, flags: AddFlags, program: ProgramContext): Promise<void> {
  const node = { name, labels: Object.fromEntries((flags.label ?? []).map(parseLabel)), taints: flags.taint ?? [] };
  program.screen.write(`node ${await inCluster(flags, program, (context) => addLocalNode(node, context))} is Ready\n`);
}

export async function stop(name: string, flags: ClusterChoice & TimeoutFlag, program: ProgramContext): Promise<void> {
  await inCluster(flags, program, (context) => stopLocalNode(name, context, createPodWait(flags, program)));
  program.screen.write(`node ${name} is stopped; it becomes NotReady when its lease expires\n`);
}

export async function start(name: string, choice: ClusterChoice, program: ProgramContext): Promise<void> {
  const report = (text: string): void => program.screen.write(`${text}\n`);
  await inCluster(choice, program, (context) => startLocalNode(name, context, report));
  program.screen.write(`node ${name} is Ready\n`);
}

function parseLabel(text: string): readonly [string, string] {
  const at = text.indexOf('=');
  if (at < 0) throw new OperatingError('INVALID_OPTIONS', `--label: ${text} is not of the form key=value`);
  return [text.slice(0, at), text.slice(at + 1)];
}

function inCluster<T>(
  choice: ClusterChoice,
  { env, signal, waits }: ProgramContext,
  use: (context: LocalNodeContext) => Promise<T>,
): Promise<T> {
  const named = localClusterOfKubeconfig({ ...choice, env });
  if (!named && chooseMachine(choice)) {
    const text =
      'this command is for local clusters. `flotilla join` adds a machine, and `systemctl stop flotilla` stops Flotilla on one';
    throw new OperatingError('NOT_UP', text);
  }
  const running = named ?? chooseRunning(choice);
  return withClient(running.kubeconfig, (api) => use({ api, running, signal, waits, clock: systemClock }));
}
