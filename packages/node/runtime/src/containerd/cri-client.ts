/**
 * The client of containerd's services. It uses one connection, and another for probes and hooks. It reconnects after containerd restarts, and converts
 * errors to ours.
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

/** containerd disconnects clients that ping more often than every 5 minutes. A local socket needs no pings. */
const keepaliveMs = 600_000;
/** The limit of Kubernetes' kubelet, and the largest message that containerd sends by default. */
const maxReceiveBytes = 16 << 20;
/** For each stream of a probe or hook, as in the other runtimes. All probes of a pod can print 16 MiB at the same time. */
const execOutputMaxBytes = 64 << 10;

/** @param endpoint e.g. `unix:///run/containerd/containerd.sock` */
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

/** Converts a failed call's error: `RUNTIME_UNAVAILABLE` if containerd was unreachable, and `code` otherwise. */
export function toRuntimeError(error: unknown, code: string): OperatingError {
  const isUnreachable = isRpcError(error, StatusCode.UNAVAILABLE) || isRpcError(error, StatusCode.CANCELLED);
  const message = isUnreachable ? `containerd can't be reached: ${errorMessageOf(error)}` : errorMessageOf(error);
  return new OperatingError(isUnreachable ? 'RUNTIME_UNAVAILABLE' : code, message, { cause: error });
}

/** Awaits a call. A failure gets the code `code`, or `absence` if containerd reports "not found". */
export function withRuntimeErrors<T>(answer: Promise<T>, code: string, absence = code): Promise<T> {
  return answer.catch((error: unknown) => {
    throw toRuntimeError(error, isNotFound(error) ? absence : code);
  });
}

/** For idempotent calls: "not found" counts as success. */
export async function unlessGone(call: Promise<unknown>): Promise<void> {
  try {
    await call;
  } catch (error) {
    if (!isNotFound(error)) throw error;
  }
}
