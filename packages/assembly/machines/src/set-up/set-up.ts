/**
 * Implements `flotilla init` and `flotilla join`, which check the machine, write its record, start its supervisor, and
 * wait until the machine works.
 *
 * The record is written before any other change, and is marked complete after the last one. A command that fails or is
 * interrupted can therefore roll back its changes. A command that was killed can be resumed by running it again, or
 * rolled back with `flotilla leave`.
 */
import { chmodSync, existsSync, rmSync } from 'node:fs';
import { isIP } from 'node:net';
import { OperatingError, errorCodeOf, errorMessageOf, syncDirectory, shellWord } from '@flotilla/base';
import { runProgram } from '@flotilla/base/child-process';
import {
  type MachineRecord,
  type StateDirectory,
  findLastingProblem,
  prepareStateDirectory,
  readMachineRecord,
  showWhile,
  waitUntil,
  writeMachineRecord,
} from '@flotilla/cluster';
import { toolEnvironment } from '@flotilla/linux';
import { checkRunc } from '@flotilla/runtime';
import { withClients } from '../clients/clients.ts';
import { type CheckedConfig, acceptConfig } from '../config/accepted-config.ts';
import { checkMachineConfig } from '../config/check-config.ts';
import { unusedFolderWarnings } from '../config/machine-config.ts';
import { type MachineContext, machinePids, refuseCopiedState, requireRecord, migrateMachine } from '../context.ts';
import { readDatastore, saveDatastore } from '../datastore.ts';
import { learnersDue, listMembers, markCandidate } from '../membership/members.ts';
import { faultTolerance } from '../membership/voters.ts';
import { nodeCredentialId } from '../spec.ts';
import { resumedCluster } from '../supervisor/read-spec.ts';
import { awaitNode, awaitProcesses } from '../supervisor/readiness.ts';
import { type MachineService, stopMachine } from '../supervisor/service.ts';
import { checkPodNetwork, countTunnelPackets } from '../system/pod-network.ts';
import { createJoinString } from '../trust/tokens.ts';
import { externalAddressProblems, publishAddresses } from './addresses.ts';
import { checkPodServices } from './final-checks.ts';
import { adviseOpeningTunnel, describePortsToOpen, readFirewallSite, withAdvice } from './firewall-advice.ts';
import { checkInit } from './init.ts';
import { checkJoin, checkSharedSettings, claimFile, obtainCredentials, withLearner } from './join.ts';
import { labelServer } from '../clients/server-label.ts';
import { undoSetUp } from './leave.ts';
import * as preflight from './preflight.ts';
import {
  type InitRequest,
  type JoinRequest,
  type MachineRequest,
  chooseNodeName,
  resumedRecord,
  requestedRole,
} from './request.ts';
import { resumeMachine } from './resume.ts';
import { runtimeProblems, suggestContainerd } from './runtime-choice.ts';
import { wantsTunnel, wireguardProblems } from '../system/tunnel.ts';

export interface SetUpOptions extends MachineContext {
  readonly service: MachineService;
}

export interface SetUpResult {
  readonly record: MachineRecord;
  /** The join string for workers. Set only after `init`. */
  readonly joinString: string | undefined;
  /** The lines of text that explain which ports to open, if the machine has an active firewall. */
  readonly firewallAdvice?: readonly string[];
}

/**
 * Makes this machine part of a cluster, or resumes it if it is already set up. The supervisor keeps running afterward.
 * @throws OperatingError if the setup fails, with the cause in its message. All changes to the machine are then undone.
 */
export async function setUpMachine(request: MachineRequest, options: SetUpOptions): Promise<SetUpResult> {
  const { state, service } = options;
  preflight.throwOnProblems(preflight.privilegeProblems());
  await migrateMachine(options);
  refuseCopiedState(state);
  const known = readMachineRecord(state);
  preflight.throwOnProblems([...preflight.toolProblems(), ...service.problems()]);
  preflight.throwOnProblems(externalAddressProblems(request.externalAddresses));
  const config = await checkConfig(request, known, options);
  if (known?.isComplete === true)
    await resumeMachine(await resumedRecord(known, request), request, { ...options, config });
  else await setUp(request, known, { ...options, config });
  const record = requireRecord(state);
  const { address: given } = request;
  if (known && given !== undefined && given !== record.address && isIP(given) !== 0)
    options.report(`this machine does not have the address ${given}, and keeps ${record.address}`);
  const joinString = request.type === 'init' ? await workerJoinString(record, options) : undefined;
  return {
    record,
    joinString,
    firewallAdvice: record.isBehindNat ? [] : describePortsToOpen(await readFirewallSite(record, state)),
  };
}

async function checkConfig(
  request: MachineRequest,
  known: MachineRecord | undefined,
  { report }: SetUpOptions,
): Promise<CheckedConfig | undefined> {
  const role = requestedRole(request);
  const config = await checkMachineConfig({ role, isBehindNat: known?.isBehindNat === true });
  for (const warning of [...(config?.warnings ?? []), ...unusedFolderWarnings(role)]) report(`warning: ${warning}`);
  return config;
}

async function setUp(
  request: MachineRequest,
  known: MachineRecord | undefined,
  options: SetUpOptions & { readonly config: CheckedConfig | undefined },
): Promise<void> {
  const { state, service, signal, report } = options;
  const earlier = known && (await takeOver(known, request, options));
  await checkMachine(request, earlier, options);
  const steps =
    request.type === 'init' ? await initSteps(request, earlier, options) : await joinSteps(request, earlier, options);
  signal.throwIfAborted();
  try {
    // It is safe to tighten the mode of an existing directory here, because the user has just chosen it and it contains
    // no Flotilla state yet.
    if (!earlier && existsSync(state.root)) chmodSync(state.root, 0o700);
    prepareStateDirectory(state);
    writeMachineRecord(state, steps.record);
    acceptConfig(state, options.config);
    await syncDirectory(state.root);
    await steps.start();
    await complete(options);
  } catch (cause) {
    const isTimedOut = errorCodeOf(signal.reason) === 'TIMED_OUT';
    const isInterrupted = signal.aborted && !isTimedOut;
    const reason = isInterrupted
      ? `${request.type} was interrupted`
      : errorMessageOf(isTimedOut ? signal.reason : cause);
    report(isInterrupted ? 'interrupted; undoing all changes' : 'failed; undoing all changes');
    await service.remove();
    const left = await undoSetUp(options);
    throw new OperatingError('SET_UP_FAILED', `${reason}\n${left ?? 'All changes were undone.'}`, { cause });
  }
  await awaitPromotions(options);
}

/**
 * Stops the processes that a killed `init` or `join` left running, and returns the `MachineRecord` with which to resume
 * the setup.
 */
async function takeOver(known: MachineRecord, request: MachineRequest, options: SetUpOptions): Promise<MachineRecord> {
  const command = known.backupId === undefined ? known.origin : 'restore';
  if (known.origin !== request.type || (request.type === 'init' && known.backupId !== request.backup?.id)) {
    preflight.throwOnProblems([
      `\`flotilla ${shellWord(command)}\` has not finished here: run it again, or undo it with \`flotilla leave\``,
    ]);
  }
  const record = await resumedRecord(known, request);
  options.report(`resuming the ${command} that did not finish`);
  await stopMachine(options);
  // The processes of a killed supervisor may still be exiting, so this waits for their ports. If a port stays in use,
  // the preflight checks report it.
  const ports = [...preflight.requiredMachinePorts(record.role), ...preflight.memberPorts].filter(
    ({ protocol }) => protocol === 'tcp',
  );
  await findLastingProblem(options, async () => (await preflight.portProblems(ports))[0], { stallMs: 10_000 });
  return record;
}

async function checkMachine(
  request: MachineRequest,
  earlier: MachineRecord | undefined,
  { state, clock, report, config }: SetUpOptions & { readonly config: CheckedConfig | undefined },
): Promise<void> {
  const runtime = request.runtime ?? earlier?.runtime ?? { type: 'sandbox' };
  const allowsCni = earlier ? earlier.ignoresCni !== true : request.allowsCni === true;
  const foundsStore = request.type === 'init' && !request.datastore;
  const ports = [
    ...preflight.requiredMachinePorts(requestedRole(request)),
    ...(foundsStore ? preflight.memberPorts : []),
  ];
  preflight.throwOnProblems([
    ...(earlier ? [] : [...preflight.directoryProblems(state), ...preflight.nameProblems(chooseNodeName(request))]),
    ...preflight.clockProblems(clock.wallMs()),
    // UDP ports are not checked on a resumed attempt, because the earlier attempt's tunnel may still hold its port.
    ...(await preflight.portProblems(ports.filter(({ protocol }) => !earlier || protocol === 'tcp'))),
    ...(wantsTunnel({ ignoresCni: !allowsCni }, config?.config) ? await wireguardProblems() : []),
    ...(await runtimeProblems(runtime, { isResumed: earlier !== undefined, allowsCni })),
  ]);
  const warning = runtime.type === 'containerd' ? await checkRunc() : undefined;
  if (warning !== undefined) report(`warning: ${warning}`);
  const advice = (request.runtime ?? earlier) ? undefined : await suggestContainerd();
  if (advice !== undefined) report(advice);
}

/** The remaining work of an `init` or `join` whose checks have passed. */
interface Steps {
  readonly record: MachineRecord;
  /** Starts the machine after its record has been written. Resolves when the supervisor has been started. */
  start(): Promise<void>;
}

async function initSteps(
  request: InitRequest,
  earlier: MachineRecord | undefined,
  options: SetUpOptions,
): Promise<Steps> {
  const record = earlier ?? (await checkInit(request, options));
  return {
    record,
    async start() {
      if (request.backup)
        return (await import('./restored-start.ts')).startRestored(
          request.backup,
          record,
          options,
          request.restoreSteps,
        );
      if (request.datastore) saveDatastore(options.state, request.datastore);
      return options.service.start();
    },
  };
}

async function joinSteps(
  request: JoinRequest,
  earlier: MachineRecord | undefined,
  options: SetUpOptions,
): Promise<Steps> {
  const { state, service } = options;
  const checked = await checkJoin(request, options, earlier);
  return {
    record: checked.record,
    async start() {
      const record = await obtainCredentials(request, checked, options);
      writeMachineRecord(state, record);
      await checkSharedSettings(record, options);
      if (record.role === 'worker' || readDatastore(state)) return await service.start();
      await withLearner(record, options, async () => {
        await service.start();
        await awaitProcesses(options, ({ component }) => component === 'store');
      });
    },
  };
}

async function complete(options: SetUpOptions): Promise<void> {
  const { state, signal, waits } = options;
  await awaitProcesses(options);
  const record = requireRecord(state);
  await awaitNode(record, options);
  await publishAddresses(record, options);
  const node = {
    kubeconfig: state.kubeconfigOf(nodeCredentialId),
    nodeName: record.nodeName,
    ignoresCni: record.ignoresCni === true,
    signal,
    waits,
  };
  if (record.origin === 'join') options.report(await checkPodNetwork(node).catch(blameFirewall(record, state)));
  // This check is skipped for a restore, which must not be rolled back just because restored objects block pod traffic.
  if (record.backupId === undefined) await checkPodServices(record, options);
  await labelServer(record, options);
  await showWhile(options, "the disk has not written the machine's files", syncFileSystems(state.root, '/etc'));
  signal.throwIfAborted();
  writeMachineRecord(state, { ...record, isComplete: true, initialCluster: resumedCluster(record) });
  await syncDirectory(state.root);
  rmSync(claimFile, { force: true });
}

function blameFirewall(record: MachineRecord, state: StateDirectory): (error: unknown) => Promise<never> {
  return async (error) => {
    if (errorCodeOf(error) !== 'POD_NETWORK_BLOCKED') throw error;
    if (record.isBehindNat) throw error;
    const site = await readFirewallSite(record, state);
    throw withAdvice(error, adviseOpeningTunnel(site, countTunnelPackets()));
  };
}

/**
 * Flushes the file systems that contain the given paths. The certificates, the systemd unit's symlink and the CNI
 * configuration are written without fsync, and `flotilla leave` needs them even after a power loss.
 */
async function syncFileSystems(...paths: readonly string[]): Promise<void> {
  const { code, stderr } = await runProgram(['sync', '-f', ...paths], { env: toolEnvironment() });
  if (code !== 0) throw new OperatingError('SYNC_FAILED', stderr.trim());
}

/**
 * Waits for any store learners that are due to be promoted, and reports the store's fault tolerance. A timeout is only
 * reported, because the machine has already joined and promotes its member without this command.
 */
async function awaitPromotions(options: SetUpOptions): Promise<void> {
  const { state, report } = options;
  const record = requireRecord(state);
  if (record.role !== 'server') return;
  const whatIsDue = (): Promise<string | undefined> =>
    withClients(options, record, async ({ store }) => {
      if (!store) return undefined;
      const members = await listMembers(store);
      const own = members.find(({ name }) => name === record.nodeName);
      if (own?.isLearner === true) await markCandidate(store, own);
      const due = await learnersDue(store, members);
      // The members are listed again because a concurrent promotion would leave `due` empty and `members` stale.
      const tolerance = faultTolerance(await listMembers(store));
      if (due.length > 0 || tolerance !== faultTolerance(members)) return 'the learners have not been promoted';
      report(tolerance);
      return undefined;
    });
  const waiting = { stallMs: 30_000, pids: () => machinePids(options) };
  await waitUntil(options, whatIsDue, waiting).catch((error: unknown) => report(errorMessageOf(error)));
}

/**
 * Creates a join string for workers. If that fails, for example because the cluster is not serving yet after a repeated
 * `init`, reports the reason and returns undefined.
 */
function workerJoinString(record: MachineRecord, options: SetUpOptions): Promise<string | undefined> {
  return withClients(options, record, ({ api }) => createJoinString({ ...options, api, role: 'worker' })).catch(
    (error: unknown) => {
      options.report(`no token was created (${errorMessageOf(error)}); \`flotilla token create\` makes one`);
      return undefined;
    },
  );
}
