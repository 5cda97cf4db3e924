/**
 * Waits until a machine's processes and its node are ready. It polls `running.json` and the API, because the supervisor
 * may run in another process.
 */
import { readFileSync } from 'node:fs';
import { OperatingError, isRecord } from '@flotilla/base';
import { type MachineRecord, type RunningProcess, readRunning, waitUntil } from '@flotilla/cluster';
import { findNode, whyNotReady } from '@flotilla/cluster/node-lifecycle';
import { withNodeClient } from '../clients/clients.ts';
import { type MachineContext, machinePids, requireRecord } from '../context.ts';
import type { MachineService } from './service.ts';
import { processTitle } from './supervisor.ts';

type Waiting = MachineContext & { readonly service: Pick<MachineService, 'problem'> };

/** The number of restarts after which a process is considered to have failed, so that waiting for it is pointless. */
const maxExits = 3;

/**
 * Waits until the machine's processes are ready.
 * @param isAwaited selects the processes to wait for. Default: all processes.
 * @throws OperatingError `NOT_READY` on a timeout, or `COMPONENT_FAILED` if a process keeps crashing. The message
 *   includes the process's last error.
 */
export async function awaitProcesses(
  context: Waiting,
  isAwaited?: (process: RunningProcess) => boolean,
): Promise<void> {
  const { state, service } = context;
  const record = requireRecord(state);
  let failure: string | undefined;
  const whatIsMissing = async (): Promise<string | undefined> => {
    const running = readRunning(state.running);
    const all = running?.processes ?? [];
    const crashing = all.find((one) => one.state !== 'ready' && one.restarts >= maxExits);
    failure = crashing ? `${processTitle(record, crashing.name)} ${crashing.lastExit}` : await service.problem();
    const awaited = isAwaited ? all.filter(isAwaited) : all;
    const waiting = awaited.find((one) => one.state !== 'ready');
    const isDone = isAwaited ? awaited.length > 0 && !waiting : running?.ready === true;
    if (failure !== undefined || isDone) return undefined;
    if (!running) return 'the supervisor has not started';
    if (!waiting) return "the agent has not started: it needs the API server and the node's certificate";
    return `${processTitle(record, waiting.name)} is not ready${lastWarning(context, waiting)}`;
  };
  await waitUntil(context, whatIsMissing, { pids: () => machinePids(context) });
  if (failure !== undefined) throw new OperatingError('COMPONENT_FAILED', failure);
}

/**
 * Returns the last warning or error in a process's log, formatted to be appended to an error message. The message needs
 * it because the logs are deleted when a failed setup is rolled back.
 */
function lastWarning({ state }: MachineContext, { name, component }: RunningProcess): string {
  const busiest = { agent: requireRecord(state).nodeName, 'control-plane': 'apiserver' }[component] ?? name;
  const lines = [busiest, name].flatMap((one) =>
    readFileSync(state.log(one), { encoding: 'utf8', flag: 'a+' }).split('\n'),
  );
  const line = lines.findLast((one) => /^\{"level":"(warn|error)".*\}$/.test(one));
  const entry: unknown = JSON.parse(line ?? 'null');
  if (!isRecord(entry)) return '';
  return `: ${[entry['msg'], entry['reason'] ?? entry['error']].filter((part) => typeof part === 'string').join(': ')}`;
}

export async function awaitNode(record: MachineRecord, context: MachineContext): Promise<void> {
  const { nodeName } = record;
  await waitUntil(
    context,
    ({ measure }) =>
      withNodeClient(context, record, async (api) =>
        whyNotReady(await measure(findNode(api, nodeName, context.signal))),
      ),
    { pids: () => machinePids(context) },
  );
  context.report(`node ${nodeName} is Ready`);
}
