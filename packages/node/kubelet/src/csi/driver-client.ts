/**
 * Makes gRPC calls to a plugin's Unix socket. As in Kubernetes, each call opens a new connection, so a driver may
 * restart at any time.
 */
import { OperatingError, errorMessageOf, redact } from '@flotilla/base';
import { type CallOptions, RpcError, type ServiceClient, StatusCode, isRpcError } from '@flotilla/wire';
import { csi, csiNodeService } from '@flotilla/wire/csi';
import { withService } from '../plugins/plugin-channel.ts';

export type Capability = keyof typeof csi.v1.NodeServiceCapability.RPC.Type;

type NodeClient = ServiceClient<typeof csiNodeService>;
type Method = keyof NodeClient;
type RequestOf<M extends Method> = Parameters<NodeClient[M]>[0];
type ResponseOf<M extends Method> = Awaited<ReturnType<NodeClient[M]>>;

export interface DriverClient {
  /**
   * Calls a method of the driver's CSI Node service.
   * @throws OperatingError `CSI_CALL_FAILED`, whose cause is the RpcError
   */
  call<M extends Method>(method: M, request: RequestOf<M>): Promise<ResponseOf<M>>;
  supports(capability: Capability): Promise<boolean>;
}

/** Kubernetes' timeout for each call to a driver. */
const callTimeoutMs = 120_000;

/**
 * Creates a client for the CSI driver that listens on `socket`.
 * @param signal the kubelet's shutdown signal. A pod's signal must not cancel a call, because the driver might still
 *   complete that call after the later call that undoes it.
 */
export function createDriverClient(socket: string, signal: AbortSignal): DriverClient {
  let capabilities: ReadonlySet<number | null | undefined> | undefined;
  const call = <M extends Method>(method: M, request: RequestOf<M>): Promise<ResponseOf<M>> =>
    withService(socket, csiNodeService, (node) => {
      const send = node[method] as (message: RequestOf<M>, options: CallOptions) => Promise<ResponseOf<M>>;
      return send(request, { signal, timeoutMs: callTimeoutMs });
    }).catch((error: unknown) => {
      const code = Object.entries(StatusCode).find(([, status]) => isRpcError(error, status))?.[0] ?? 'UNKNOWN';
      // Redact the Secret's values, which a driver may quote in its error. The error's cause is logged too, so it gets
      // the same redacted message.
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

/** Returns true if a failed call may have taken effect in the driver anyway, or may still do so. */
export function isUncertain(error: unknown): boolean {
  return failedWith(error, ['CANCELLED', 'DEADLINE_EXCEEDED', 'UNAVAILABLE', 'RESOURCE_EXHAUSTED', 'ABORTED']);
}
