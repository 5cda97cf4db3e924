/** Runs the action of one probe or lifecycle hook: `httpGet`, `tcpSocket`, `exec` or `grpc`. */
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
import { type Dial, OperatingError, checkedDial, errorCodeOf, errorMessageOf, sleep, type Clock } from '@flotilla/base';
import type { NodeRuntime, RuntimeService } from '@flotilla/cri';
import { connectService, grpc, healthService, openChannel } from '@flotilla/wire';
import type { TargetChecks } from '../pod/chosen-targets.ts';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { expandVariables } from '../pod/pod-spec.ts';
import { execBudget } from '../pod/size-budget.ts';
import { type HttpGet, httpGet } from './http-get.ts';

/** The dependencies that probes and hooks need in order to reach a container. */
interface CheckOptions {
  readonly runtime: RuntimeService;
  readonly dial: NodeRuntime['dial'];
  /** Restricts the addresses that the `host` field of a pod's probe or hook may name. Default: any host is allowed. */
  readonly targets?: TargetChecks | undefined;
  readonly clock: Clock;
}

interface CheckRequest {
  readonly pod?: Pod | undefined;
  readonly container: Container;
  readonly containerId: string;
  readonly podAddress: string;
  /** `Infinity` means no timeout. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal;
}

interface CheckTarget extends CheckOptions, CheckRequest {
  /** True if the action is a lifecycle hook. Default: false, meaning a probe. */
  readonly isHook?: boolean;
}

/** The result of a probe or hook. A failure is returned as a value, not thrown. */
export type CheckResult =
  | { readonly success: true; readonly warning?: string }
  /** `isError` is set if the action could not be tried, for example because the image lacks its program. */
  | { readonly success: false; readonly message: string; readonly isError?: true };

/**
 * The maximum number of bytes of a command's output that are used in a message. It also limits the size of a gRPC
 * health response, which normally has two bytes. With gRPC's default limit of 4 MiB, the probes of one pod could keep
 * the kubelet's only thread busy with decoding.
 */
const outputMaxBytes = 10 * 1024;
/** The maximum number of bytes that a server may send in total on the connection of a gRPC probe. */
const connectionMaxBytes = 128 * 1024;

export type RunHook = (hook: LifecycleHandler, request: CheckRequest & { readonly pod: Pod }) => Promise<CheckResult>;

/**
 * Returns a function that runs postStart and preStop hooks. A hook is either a `sleep` or one of the actions that
 * probes use.
 */
export function hookRunner({
  recordEvent,
  ...options
}: CheckOptions & { readonly recordEvent: RecordPodEvent }): RunHook {
  return async (hook, request) => {
    if (hook.sleep) {
      await sleep(options.clock, Math.min(hook.sleep.seconds * 1000, request.timeoutMs), request.signal);
      return { success: true };
    }
    const result = await runProbeAction(hook, { ...request, ...options, isHook: true });
    if (result.success && result.warning !== undefined)
      recordEvent(request.pod, { type: 'Warning', reason: 'LifecycleHTTPFallback', message: result.warning });
    return result;
  };
}

/**
 * Returns the command of an exec action. As in Kubernetes, a probe's command expands the variables that have literal
 * values in the spec, and a hook's command is not expanded.
 */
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
    const isError = action.exec ? errorCodeOf(error) !== 'EXEC_TIMEOUT' : errorCodeOf(error) === 'PROBE_PORT';
    return { success: false, message: errorMessageOf(error), ...(isError && { isError }) };
  }
}

async function checkExec(command: readonly string[], target: CheckTarget): Promise<CheckResult> {
  const { runtime, containerId, timeoutMs, signal } = target;
  const request = { container_id: containerId, cmd: command, timeout: timeoutMs === Infinity ? 0 : timeoutMs / 1000 };
  const { exit_code: exitCode, stdout, stderr } = await runtime.execSync(request, { signal });
  if (exitCode === 0) return { success: true };
  const output = Buffer.concat([stdout, stderr], Math.min(stdout.length + stderr.length, outputMaxBytes))
    .toString()
    .trim();
  return { success: false, message: output === '' ? `command exited with code ${exitCode}` : output };
}

/**
 * Returns the dial function for a probe or hook, which checks an explicit `host` before it connects. The kubelet must
 * check it, because Pod Security forbids `host` only since version 1.34, and a namespace may pin an older version.
 */
function dialFor(host: string | undefined, { dial, targets, pod, podAddress, signal }: CheckTarget): Dial {
  return async (address, options) => {
    // Reject an empty host, because Node would connect to `localhost` instead.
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

/** Runs a gRPC probe by calling the standard service `grpc.health.v1.Health`. */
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

/**
 * Destroys the socket once the server has sent more than `connectionMaxBytes`. A pod chooses its probe's timeout, and
 * without this limit it could send HTTP/2 frames that carry no message until that timeout expires.
 */
function limitInput(socket: Socket): Socket {
  let bytes = 0;
  return socket.on('data', (chunk: Buffer) => {
    bytes += chunk.length;
    if (bytes > connectionMaxBytes) socket.destroy(new Error(`the server sent more than ${connectionMaxBytes} bytes`));
  });
}

async function checkHttp(action: HTTPGetAction, target: CheckTarget): Promise<CheckResult> {
  const dial = dialFor(action.host, target);
  const address = { host: action.host || target.podAddress, port: portNumber(action.port, target.container) };
  const timeoutMessage = 'context deadline exceeded (Client.Timeout exceeded while awaiting headers)';
  const request = { action, ...address, dial };
  if (target.isHook === true)
    return withinTime(target, timeoutMessage, (signal) => sendHook({ ...request, userAgent: hookUserAgent, signal }));
  const { statusCode, body } = await withinTime(target, timeoutMessage, (signal) =>
    httpGet({ ...request, userAgent, signal }),
  );
  if (statusCode >= 200 && statusCode < 300) return { success: true };
  if (statusCode >= 300 && statusCode < 400) {
    return { success: true, warning: `Probe terminated redirects, Response body: ${body}` };
  }
  // The body stays out of the Event, because the pod's owner may have no right to read the probed server's pages.
  return { success: false, message: `HTTP probe failed with statuscode: ${statusCode}` };
}

/** OpenSSL's errors for a peer that does not speak TLS. Which one it reports depends on its version. */
const notTls = /wrong version number|packet length too long/u;

/**
 * As in Kubernetes, a hook succeeds with any HTTP status. If an HTTPS hook meets a plain HTTP server, it is sent again
 * without TLS and without its credentials, and the result has a warning.
 */
async function sendHook(request: HttpGet): Promise<CheckResult> {
  const { action, host, port } = request;
  try {
    await httpGet(request);
    return { success: true };
  } catch (error) {
    // oxlint-disable-next-line mechanisms/no-error-text -- Node.js gives all of OpenSSL's handshake errors one code
    if (action.scheme !== 'HTTPS' || !notTls.test(errorMessageOf(error))) throw error;
  }
  const httpHeaders = (action.httpHeaders ?? []).filter(({ name }) => name.toLowerCase() !== 'authorization');
  await httpGet({ ...request, action: { ...action, scheme: 'HTTP', httpHeaders } });
  const warning = `request to HTTPS lifecycle hook ${host}:${port} got HTTP response, retry with HTTP succeeded`;
  return { success: true, warning };
}

/**
 * Runs `work` with a signal that is aborted after the timeout of the probe or hook.
 * @throws OperatingError `PROBE_TIMEOUT` with `timeoutMessage` if the work times out
 */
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

/**
 * Resolves a probe's port, which is a number or the name of one of the container's ports.
 * @throws OperatingError `PROBE_PORT` if the container has no port with that name
 */
function portNumber(port: string | number, container: Container): number {
  const number = Number(port);
  if (Number.isInteger(number)) return number;
  const named = container.ports?.find(({ name }) => name === port);
  if (named) return named.containerPort;
  throw new OperatingError('PROBE_PORT', `couldn't find port: ${port}`);
}
