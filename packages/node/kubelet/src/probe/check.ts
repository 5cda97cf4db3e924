/** Runs one probe or lifecycle hook: `httpGet`, `tcpSocket`, `exec` and `grpc`. */
import type { Socket } from 'node:net';
import {
  type Container,
  type GRPCAction,
  type HTTPGetAction,
  type LifecycleHandler,
  type Pod,
  type Probe,
  type TCPSocketAction,
  kubernetesVersion,
} from '@flotilla/api';
import { type Dial, OperatingError, checkedDial, errorMessageOf, sleep, type Clock } from '@flotilla/base';
import type { NodeRuntime, RuntimeService } from '@flotilla/cri';
import { connectService, grpc, healthService, openChannel } from '@flotilla/wire';
import type { TargetChecks } from '../pod/chosen-targets.ts';
import { expandVariables } from '../pod/pod-spec.ts';
import { execBudget } from '../pod/size-budget.ts';
import { httpGet } from './http-get.ts';

/** The means of reaching a container. */
interface CheckOptions {
  readonly runtime: RuntimeService;
  readonly dial: NodeRuntime['dial'];
  /** Restricts the `host` of the actions of a request's `pod`. Default: any host is dialed. */
  readonly targets?: TargetChecks | undefined;
  readonly clock: Clock;
}

interface CheckRequest {
  readonly pod?: Pod | undefined;
  readonly container: Container;
  readonly containerId: string;
  readonly podAddress: string;
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

interface CheckTarget extends CheckOptions, CheckRequest {
  /** True for a lifecycle hook. Default: a probe. */
  readonly isHook?: boolean;
}

/** A failed check is an outcome, not an error. */
export type CheckResult =
  | { readonly success: true; readonly warning?: string }
  | { readonly success: false; readonly message: string };

/**
 * The output of a command is read up to here, for messages. It also limits a gRPC health response, which has two bytes:
 * with gRPC's usual 4 MiB, the probes of one pod could keep the kubelet's only thread busy decoding.
 */
const outputMaxBytes = 10 * 1024;
/** For all frames of a gRPC probe's connection together. */
const connectionMaxBytes = 128 * 1024;

export type RunHook = (hook: LifecycleHandler, request: CheckRequest) => Promise<CheckResult>;

/** Runs postStart and preStop hooks: the action of a probe, or a sleep. */
export function hookRunner(options: CheckOptions): RunHook {
  return async (hook, request) => {
    if (!hook.sleep) return runProbeAction(hook, { ...request, ...options, isHook: true });
    await sleep(options.clock, Math.min(hook.sleep.seconds * 1000, request.timeoutMs), request.signal);
    return { success: true };
  };
}

/** As in Kubernetes, a probe expands the variables whose values stand in the spec, and a hook none. */
function commandOf(command: readonly string[], { container, isHook }: CheckTarget): readonly string[] {
  if (isHook === true) return command;
  const variables = new Map((container.env ?? []).map(({ name, value = '' }) => [name, value]));
  const spend = execBudget('probe arguments');
  return command.map((word) => expandVariables(word, variables, spend));
}

/** Runs the action of a probe once. Never rejects. */
export async function runProbeAction(
  action: Partial<Probe> & LifecycleHandler,
  target: CheckTarget,
): Promise<CheckResult> {
  try {
    if (action.httpGet) return await checkHttp(action.httpGet, target);
    if (action.tcpSocket) return await checkTcp(action.tcpSocket, target);
    if (action.exec) return await checkExec(commandOf(action.exec.command ?? [], target), target);
    if (action.grpc) return await checkGrpc(action.grpc, target);
    return { success: false, message: 'the probe or hook has no handler' };
  } catch (error) {
    return { success: false, message: errorMessageOf(error) };
  }
}

async function checkExec(command: readonly string[], target: CheckTarget): Promise<CheckResult> {
  const { runtime, containerId, timeoutMs, signal } = target;
  const request = { container_id: containerId, cmd: command, timeout: timeoutMs / 1000 };
  const { exit_code: exitCode, stdout, stderr } = await runtime.execSync(request, { signal });
  if (exitCode === 0) return { success: true };
  const output = Buffer.concat([stdout, stderr], Math.min(stdout.length + stderr.length, outputMaxBytes))
    .toString()
    .trim();
  return { success: false, message: output === '' ? `command exited with code ${exitCode}` : output };
}

/** Pod Security forbids a `host` only since version 1.34, and a namespace may pin an older one. So the host is checked here too. */
function dialFor(host: string | undefined, { dial, targets, pod, podAddress, signal }: CheckTarget): Dial {
  return async (address, options) => {
    // Node would dial `localhost`.
    if (address.host === '') throw new OperatingError('PROBE_ADDRESS', 'the pod has no address');
    const isChosen = Boolean(host) && host !== podAddress;
    const addressCheck = isChosen && pod ? await targets?.forProbes(pod, options?.signal ?? signal) : undefined;
    return (addressCheck ? checkedDial(dial, addressCheck) : dial)(address, options);
  };
}

async function checkTcp({ host, port }: TCPSocketAction, target: CheckTarget): Promise<CheckResult> {
  const address = { host: host || target.podAddress, port: portNumber(port, target.container) };
  const timeoutMessage = `dial tcp ${address.host}:${address.port}: i/o timeout`;
  await withinTime(target, timeoutMessage, async (signal) =>
    (await dialFor(host, target)(address, { signal })).destroy(),
  );
  return { success: true };
}

const userAgent = `kube-probe/${kubernetesVersion.major}.${kubernetesVersion.minor}`;
const hookUserAgent = `kube-lifecycle/${kubernetesVersion.major}.${kubernetesVersion.minor}`;

/** Asks the standard service `grpc.health.v1.Health`. */
async function checkGrpc({ port, service = '' }: GRPCAction, target: CheckTarget): Promise<CheckResult> {
  const address = { host: target.podAddress, port };
  const name = `${address.host}:${port}`;
  const timeoutMessage = `timeout: health rpc did not complete within ${target.timeoutMs / 1000}s`;
  const status = await withinTime(target, timeoutMessage, async (signal) => {
    const socket = await dialFor(undefined, target)(address, { signal });
    const channel = openChannel({ target: name, connect: () => limitInput(socket), maxReceiveBytes: outputMaxBytes });
    try {
      const metadata = { 'user-agent': userAgent };
      return (await connectService(channel, healthService).Check({ service }, { signal, metadata })).status;
    } finally {
      channel.close();
      socket.destroy();
    }
  });
  const statuses = grpc.health.v1.HealthCheckResponse.ServingStatus;
  if (status === statuses.SERVING) return { success: true };
  return { success: false, message: `service unhealthy (responded with "${statuses[status]}")` };
}

/** A pod chooses its probe's timeout, and could send frames without any message for all that time. */
function limitInput(socket: Socket): Socket {
  let bytes = 0;
  return socket.on('data', (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes > connectionMaxBytes) socket.destroy(new Error(`the server sent more than ${connectionMaxBytes} bytes`));
  });
}

async function checkHttp(action: HTTPGetAction, target: CheckTarget): Promise<CheckResult> {
  const { isHook = false } = target;
  const dial = dialFor(action.host, target);
  const address = { host: action.host || target.podAddress, port: portNumber(action.port, target.container) };
  const timeoutMessage = 'context deadline exceeded (Client.Timeout exceeded while awaiting headers)';
  const { statusCode, body } = await withinTime(target, timeoutMessage, (signal) =>
    httpGet({ action, ...address, userAgent: isHook ? hookUserAgent : userAgent, dial, signal }),
  );
  // As in Kubernetes, a hook succeeds with any HTTP status.
  if (isHook || (statusCode >= 200 && statusCode < 300)) return { success: true };
  if (statusCode >= 300 && statusCode < 400) {
    return { success: true, warning: `Probe terminated redirects, Response body: ${body}` };
  }
  return {
    success: false,
    message: `HTTP probe failed with statuscode: ${statusCode}${body === '' ? '' : ` (${body})`}`,
  };
}

/** Aborts the work after the check's time. @throws OperatingError `PROBE_TIMEOUT` with the message given */
async function withinTime<T>(
  { clock, timeoutMs, signal }: CheckTarget,
  timeoutMessage: string,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const controller = new AbortController();
  const abort = (): void => controller.abort();
  let late = false;
  const timer = clock.after(timeoutMs, () => {
    late = true;
    abort();
  });
  signal.addEventListener('abort', abort, { once: true });
  try {
    return await work(controller.signal);
  } catch (error) {
    throw late ? new OperatingError('PROBE_TIMEOUT', timeoutMessage) : error;
  } finally {
    timer.cancel();
    signal.removeEventListener('abort', abort);
  }
}

/** A number, or the name of one of the container's ports. @throws OperatingError `PROBE_PORT` */
function portNumber(port: string | number, container: Container): number {
  const number = Number(port);
  if (Number.isInteger(number)) return number;
  const named = container.ports?.find(({ name }) => name === port);
  if (named) return named.containerPort;
  throw new OperatingError('PROBE_PORT', `couldn't find port: ${port}`);
}
