/**
 * Implements `flotilla init`, `join`, `resume`, `stop-pods`, `leave`, `node remove` and `node rotate-key`, the commands
 * for the machines of a multi-machine cluster.
 */
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { OperatingError, systemClock, shellWord } from '@flotilla/base';
import { defaultMachineState, readRunning, stateDirectoryAt, checkStateFormat } from '@flotilla/cluster';
import type { MachineContext, MachineFlags, MachineRequest, SetUpOptions, SetUpResult } from '@flotilla/machines';
import { runMachine } from '@flotilla/machines/supervisor';
import { confirmLoss } from '../terminal/ask.ts';
import { ownCommand, pathWord } from '../cluster-choice/hints.ts';
import { type TimeoutFlag, createPodWait } from '../terminal/pod-wait.ts';
import {
  type ClusterChoice,
  chooseKubeconfig,
  chooseMachine,
  stateOfKubeconfig,
} from '../cluster-choice/choose-cluster.ts';
import { renderFindings } from '../view/findings.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { writeReport } from '../terminal/screen.ts';

export interface StateFlags {
  readonly stateDir: string;
}

export interface ServiceFlags extends StateFlags {
  readonly foreground?: boolean;
}

export interface SetUpFlags extends ServiceFlags {
  readonly address?: string;
  readonly nodeName?: string;
  readonly runtime?: 'sandbox' | 'containerd';
  readonly containerRuntimeEndpoint: string;
  readonly cniPlugins?: boolean;
  readonly tlsSan?: readonly string[];
  readonly externalAddress?: readonly string[];
  /** The value of `--virtual-ip`. Only `init` and `restore` have this flag. */
  readonly virtualIp?: string;
}

export interface InitFlags extends SetUpFlags {
  readonly podCidr?: string;
  readonly serviceCidr?: string;
  readonly datastoreEndpoint?: string;
  readonly datastoreCafile?: string;
  readonly datastoreCertfile?: string;
  readonly datastoreKeyfile?: string;
}

export interface JoinFlags extends SetUpFlags {
  readonly behindNat?: boolean;
}

export interface LeaveFlags extends StateFlags {
  readonly force?: boolean;
  readonly yes?: boolean;
}

export interface RemoveFlags extends ClusterChoice, LeaveFlags {
  readonly kubeconfig?: string;
}

/** Lazily loads the code that sets up and removes machines, so that the long-running supervisor does not load it. */
const load = () => import('@flotilla/machines');

export function machineContext(
  { stateDir }: StateFlags,
  { screen, env, signal, waits }: ProgramContext,
): MachineContext {
  const startedMs = systemClock.monotonicMs();
  const seconds = (): string => ((systemClock.monotonicMs() - startedMs) / 1000).toFixed(2);
  const warnings = new Set<string>();
  const report = (text: string): void => {
    // Print each warning only once. With `--foreground`, both the command and the supervisor check the config, and they
    // report the same warnings.
    if (warnings.has(text)) return;
    if (text.startsWith('warning: ')) warnings.add(text);
    screen.write(`${seconds().padStart(6)} s  ${text}\n`);
  };
  return { state: stateDirectoryAt(resolve(stateDir)), clock: systemClock, env, signal, waits, report };
}

export function machineFlags({
  address,
  nodeName,
  runtime: type,
  cniPlugins,
  tlsSan,
  externalAddress,
  virtualIp,
  containerRuntimeEndpoint,
}: SetUpFlags): MachineFlags {
  const endpoint = containerRuntimeEndpoint.replace(/^\//, 'unix:///');
  return {
    address,
    nodeName,
    tlsSans: tlsSan,
    runtime: type === 'containerd' ? { type, endpoint } : type && { type },
    ...(externalAddress && { externalAddresses: [...new Set(externalAddress)].filter((one) => one !== 'none') }),
    ...(cniPlugins === true && { allowsCni: true }),
    ...(virtualIp !== undefined && { virtualIp }),
  };
}

export function init(flags: InitFlags, program: ProgramContext): Promise<void> {
  return setUp(createInitRequest(flags), flags, program);
}

/**
 * Converts the flags of `flotilla init` into a setup request.
 * @throws OperatingError `INVALID_OPTIONS` if a `--datastore-*` flag is given without another one that it needs
 */
export function createInitRequest(flags: InitFlags): MachineRequest {
  const { podCidr, serviceCidr, datastoreEndpoint, datastoreCafile: authority } = flags;
  const files = { certificate: flags.datastoreCertfile, key: flags.datastoreKeyfile };
  if ((files.certificate ?? files.key) !== undefined && authority === undefined) {
    throw new OperatingError('INVALID_OPTIONS', '--datastore-certfile and --datastore-keyfile need --datastore-cafile');
  }
  if (authority !== undefined && datastoreEndpoint === undefined) {
    throw new OperatingError('INVALID_OPTIONS', '--datastore-cafile needs --datastore-endpoint');
  }
  const tls = authority === undefined ? undefined : { authority, ...files };
  const endpoints = datastoreEndpoint?.split(',');
  const datastore = endpoints && ({ type: 'external', endpoints, tls } as const);
  return { type: 'init', ...machineFlags(flags), podCidr, serviceCidr, datastore };
}

export async function join(text: string, flags: JoinFlags, program: ProgramContext): Promise<void> {
  // Overwrite the process title to hide the join token, because every user of the machine can read a process's command
  // line.
  process.title = 'flotilla join';
  const { parseJoinString } = await load();
  const request = { ...machineFlags(flags), join: parseJoinString(text), isBehindNat: flags.behindNat };
  await setUp({ type: 'join', ...request }, flags, program);
}

async function setUp(request: MachineRequest, flags: SetUpFlags, program: ProgramContext): Promise<void> {
  const { checkWholeCluster, setUpMachine } = await load();
  await withService(flags, program, async (options) => {
    const result = await setUpMachine(request, options);
    options.report('checking the cluster');
    return ['', renderFindings(await checkWholeCluster(options)), ...nextSteps(result, options)];
  });
}

/**
 * Runs a command that starts Flotilla on this machine, and prints the lines that the command returns. With
 * `--foreground`, it then waits until Flotilla is stopped.
 */
export async function withService(
  flags: ServiceFlags,
  program: ProgramContext,
  command: (options: SetUpOptions) => Promise<readonly string[]>,
): Promise<void> {
  const { foregroundService, systemdService } = await load();
  const context = machineContext(flags, program);
  program.waits?.printWith(context.report);
  const service = flags.foreground === true ? foregroundService(context) : systemdService(context);
  try {
    program.screen.write(`${(await command({ ...context, service })).join('\n')}\n`);
  } catch (error) {
    if (flags.foreground === true) await service.remove();
    throw error;
  }
  program.waits?.cancelTimeout();
  await service.ended();
}

export function nextSteps(
  { record, joinString, firewallAdvice = [] }: SetUpResult,
  { state: { root, kubeconfig }, env }: MachineContext,
): readonly string[] {
  // Prefix the suggested commands with `sudo` if this command was run with sudo, because only root can read the
  // kubeconfig.
  const sudo = env['SUDO_USER'] === undefined ? '' : 'sudo ';
  const stateFlag = root === defaultMachineState ? '' : ` --state-dir ${pathWord(root)}`;
  const { virtualAddress } = record.settings;
  const indented = (...lines: readonly string[]): readonly string[] => [
    '',
    ...lines.map((line) => `    ${sudo}${line}`),
  ];
  return [
    '',
    `This machine is ${record.role} ${record.nodeName} of the cluster, at ${record.address}.`,
    ...(virtualAddress === undefined
      ? []
      : [`The API, Ingresses and LoadBalancers answer at the virtual address ${virtualAddress}.`]),
    ...(record.role === 'server'
      ? indented(
          `${ownCommand} status${stateFlag}`,
          `kubectl --kubeconfig ${stateFlag === '' ? shellWord(kubeconfig) : pathWord(kubeconfig)} get nodes`,
        )
      : []),
    ...firewallAdvice,
    ...(joinString === undefined
      ? []
      : [
          '\nTo add a worker within 24 h, run as root on it:',
          `\nflotilla join ${shellWord(joinString)}`,
          '\nThree servers survive the loss of one. To get the join string for each further server, run:',
          ...indented(`${ownCommand} token create --role server${stateFlag}`),
        ]),
  ];
}

export function resume(flags: StateFlags, program: ProgramContext): Promise<void> {
  return runMachine(machineContext(flags, program));
}

export async function stopPods(flags: StateFlags & TimeoutFlag, program: ProgramContext): Promise<void> {
  const { stopMachinePods } = await load();
  await stopMachinePods(machineContext(flags, program).state, createPodWait(flags, program));
  program.screen.write("This machine's pods have stopped. They start again when Flotilla starts or restarts.\n");
}

export async function rotateKey(flags: StateFlags, program: ProgramContext): Promise<void> {
  await (await load()).rotateTunnelKey(machineContext(flags, program));
  program.screen.write('This machine has a new WireGuard key.\n');
}

/**
 * Returns a function that prints a warning and asks the user to confirm. With `--yes` it skips the question but still
 * prints the warning.
 */
export function createConfirmation({ yes }: LeaveFlags, action: string): (warning: string) => Promise<void> {
  return (warning) => {
    writeReport(warning);
    return confirmLoss({ action, yes });
  };
}

export async function leave(flags: LeaveFlags & TimeoutFlag, program: ProgramContext): Promise<void> {
  const { leaveCluster } = await load();
  // `--timeout` limits the drain, and then separately limits the wait for pods that remain after the drain. With 0, the
  // remaining pods are killed immediately, but the drain has no limit.
  if (flags.timeout && flags.force !== true) program.waits?.startTimeout(flags.timeout);
  await leaveCluster(machineContext(flags, program), {
    force: flags.force ?? false,
    confirm: createConfirmation(flags, 'take this machine out of its cluster'),
    createPodWait() {
      program.waits?.cancelTimeout();
      return createPodWait(flags, program);
    },
  });
  program.screen.write('This machine has left its cluster.\n');
}

export async function removeNode(name: string, flags: RemoveFlags, program: ProgramContext): Promise<void> {
  const [{ removeMachine, removeWorker }, { removeLocalNode }, { withClient }] = await Promise.all([
    load(),
    import('@flotilla/local-cluster/nodes'),
    import('../cluster-choice/with-client.ts'),
  ]);
  const removal = {
    name,
    force: flags.force ?? false,
    confirm: createConfirmation(flags, `remove node ${name}`),
  };
  const machine = flags.kubeconfig === undefined ? chooseMachine(flags) : undefined;
  const context = machineContext({ stateDir: machine?.root ?? flags.stateDir }, program);
  if (machine) await removeMachine(removal, context);
  else {
    const kubeconfig = chooseKubeconfig({ ...flags, env: program.env });
    const state = stateOfKubeconfig(kubeconfig);
    const running = readRunning(state.running);
    if (running) checkStateFormat(state);
    await withClient(kubeconfig, (api) => {
      if (existsSync(state.machine)) return removeMachine(removal, { ...context, state });
      return running ? removeLocalNode({ api, running }, removal, context) : removeWorker(api, removal, context);
    });
  }
  program.screen.write(`node ${name} is removed\n`);
}
