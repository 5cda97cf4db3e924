/** Calls to a plugin's Unix socket. As in Kubernetes each call has its own connection, so a driver may restart at any time. */
import { OperatingError, errorMessageOf, redact } from '@flotilla/base';
import {
  type CallOptions,
  RpcError,
  type ServiceClient,
  type ServiceTable,
  StatusCode,
  connectService,
  isRpcError,
  openChannel,
} from '@flotilla/wire';
import { csi, csiNodeService } from '@flotilla/wire/csi';

export type Capability = keyof typeof csi.v1.NodeServiceCapability.RPC.Type;

type NodeClient = ServiceClient<typeof csiNodeService>;
type Method = keyof NodeClient;
type RequestOf<M extends Method> = Parameters<NodeClient[M]>[0];
type ResponseOf<M extends Method> = Awaited<ReturnType<NodeClient[M]>>;

export interface DriverClient {
  /** @throws OperatingError `CSI_CALL_FAILED`, whose cause is the RpcError */
  call<M extends Method>(method: M, request: RequestOf<M>): Promise<ResponseOf<M>>;
  supports(capability: Capability): Promise<boolean>;
}

/** Kubernetes' timeout for each call to a driver. */
const callTimeoutMs = 120_000;
/** Go's servers disconnect a client that pings more often than every 5 minutes. */
const keepaliveMs = 600_000;

export async function withService<T extends ServiceTable, R>(
  socket: string,
  table: T,
  use: (client: ServiceClient<T>) => Promise<R>,
): Promise<R> {
  const channel = openChannel({ target: `unix:${socket}`, keepaliveMs });
  try {
    return await use(connectService(channel, table));
  } finally {
    channel.close();
  }
}

/** @param signal the kubelet's own. No pod cancels a call: the driver might finish it after the call that undoes it. */
export function createDriverClient(socket: string, signal: AbortSignal): DriverClient {
  let capabilities: ReadonlySet<number | null | undefined> | undefined;
  const call = <M extends Method>(method: M, request: RequestOf<M>): Promise<ResponseOf<M>> =>
    withService(socket, csiNodeService, (node) => {
      const send = node[method] as (message: RequestOf<M>, options: CallOptions) => Promise<ResponseOf<M>>;
      return send(request, { signal, timeoutMs: callTimeoutMs });
    }).catch((error: unknown) => {
      const code = Object.entries(StatusCode).find(([, status]) => isRpcError(error, status))?.[0] ?? 'UNKNOWN';
      // A driver may quote the Secret that it was given. The cause is logged too, so it gets the same message.
      const { secrets } = request as { readonly secrets?: Readonly<Record<string, string>> | null };
      const message = redact(errorMessageOf(error), Object.values(secrets ?? {}));
      const cause = isRpcError(error) ? new RpcError(error.status, message) : error;
      throw new OperatingError('CSI_CALL_FAILED', `${method} failed with ${code}: ${message}`, { cause });
    });
  return {
    call,
    async supports(capability) {
      capabilities ??= new Set((await call('NodeGetCapabilities', {})).capabilities.map(({ rpc }) => rpc?.type));
      return capabilities.has(csi.v1.NodeServiceCapability.RPC.Type[capability]);
    },
  };
}

export function failedWith(error: unknown, statuses: readonly (keyof typeof StatusCode)[]): boolean {
  return error instanceof OperatingError && statuses.some((name) => isRpcError(error.cause, StatusCode[name]));
}

/** True if the failed call may have taken effect, or may still take it. */
export function isUncertain(error: unknown): boolean {
  return failedWith(error, ['CANCELLED', 'DEADLINE_EXCEEDED', 'UNAVAILABLE', 'RESOURCE_EXHAUSTED', 'ABORTED']);
}
