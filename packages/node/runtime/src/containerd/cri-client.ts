/**
 * A gRPC client for containerd's services. It uses one connection for exec probes and hooks and another for all other
 * calls, and reconnects after containerd restarts. This file also converts gRPC errors to OperatingErrors.
 */
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type Channel, type ServiceClient, StatusCode, connectService, isRpcError, openChannel } from '@flotilla/wire';
import { containerdEventsService, imageService, runtimeService } from '@flotilla/wire/cri';
import { type NativeApi, connectNativeApi } from './native-api.ts';

export interface CriClient {
  readonly runtime: ServiceClient<typeof runtimeService>;
  readonly images: ServiceClient<typeof imageService>;
  readonly events: ServiceClient<typeof containerdEventsService>;
  readonly native: NativeApi;
  close(): void;
}

/**
 * Interval between gRPC keepalive pings. It is long because containerd disconnects clients that ping more often than
 * every 5 minutes, and a local socket needs no pings.
 */
const keepaliveMs = 600_000;
/**
 * Maximum size of a gRPC response. It equals the limit of Kubernetes' kubelet, and the largest message that containerd
 * sends by default.
 */
const maxReceiveBytes = 16 << 20;
/**
 * Maximum output that is kept from each of stdout and stderr of an exec probe or hook, as in the other runtimes.
 * Without this limit, all probes of a pod could return 16 MiB each at the same time.
 */
const execOutputMaxBytes = 64 << 10;

/**
 * Opens a client for containerd.
 * @param endpoint the address of containerd's socket, such as `unix:///run/containerd/containerd.sock`
 */
export function openCriClient(endpoint: string): CriClient {
  const target = endpoint.replace(/^unix:\/\//, 'unix:');
  const channel: Channel = openChannel({ target, keepaliveMs, maxReceiveBytes });
  const execChannel = openChannel({ target, keepaliveMs, maxReceiveBytes, maxFieldBytes: execOutputMaxBytes });
  return {
    runtime: {
      ...connectService(channel, runtimeService),
      ExecSync: connectService(execChannel, runtimeService).ExecSync,
    },
    images: connectService(channel, imageService),
    events: connectService(channel, containerdEventsService),
    native: connectNativeApi(channel),
    close() {
      channel.close();
      execChannel.close();
    },
  };
}

export function isNotFound(error: unknown): boolean {
  return isRpcError(error, StatusCode.NOT_FOUND);
}

/**
 * Converts the error of a failed containerd call to an OperatingError. Its code is `RUNTIME_UNAVAILABLE` if containerd
 * was unreachable, and `code` otherwise.
 */
export function toRuntimeError(error: unknown, code: string): OperatingError {
  const isUnreachable = isRpcError(error, StatusCode.UNAVAILABLE) || isRpcError(error, StatusCode.CANCELLED);
  const message = isUnreachable ? `containerd can't be reached: ${errorMessageOf(error)}` : errorMessageOf(error);
  return new OperatingError(isUnreachable ? 'RUNTIME_UNAVAILABLE' : code, message, { cause: error });
}

/**
 * Awaits a containerd call and converts a failure to an OperatingError. If containerd reports "not found", the error
 * code is the value of the parameter `absence`. Otherwise `toRuntimeError` chooses it.
 */
export function withRuntimeErrors<T>(answer: Promise<T>, code: string, absence = code): Promise<T> {
  return answer.catch((error: unknown) => {
    throw toRuntimeError(error, isNotFound(error) ? absence : code);
  });
}

/** Awaits an idempotent containerd call, such as a stop or a removal, and treats a "not found" error as success. */
export async function unlessGone(call: Promise<unknown>): Promise<void> {
  try {
    await call;
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}
