/**
 * Provides a client that authenticates as a ServiceAccount, as each controller of kube-controller-manager does. A
 * second client, the issuer, creates the account and requests its tokens: before the first call, and whenever a token
 * is about to expire or is rejected.
 */
import { type KubeObject, serviceAccounts } from '@flotilla/api';
import { type Clock, isRecord, systemClock } from '@flotilla/base';
import { isNotFound, isUnauthorized, unlessAlreadyExists } from '../transport/errors.ts';
import { badResponse } from '../transport/json.ts';
import type { CallOptions, Transport } from '../transport/transport.ts';
import { type ApiClient, type ApiClientOptions, type ObjectName, clientOver } from './client.ts';
import { createApiClient } from './open-client.ts';

export interface ServiceAccountClientOptions extends ApiClientOptions {
  readonly account: ObjectName;
  /**
   * A client with permission to create the ServiceAccount and its tokens. The ServiceAccount's client inherits this
   * client's fencing token.
   */
  readonly issuer: ApiClient;
  readonly clock?: Clock;
}

const lifeSeconds = 3600;

/**
 * Creates a client that authenticates as the ServiceAccount `options.account`, ignoring any credentials in `options`.
 * The client cannot watch, and cannot campaign in a leader election.
 */
export function createServiceAccountClient(options: ServiceAccountClientOptions): ApiClient {
  const { account, issuer, clock = systemClock, tls, fieldManager = 'flotilla' } = options;
  let token = { text: '', renewAtMs: -Infinity };
  let renewal: Promise<void> | undefined;
  const { transport } = createApiClient({
    ...options,
    transport: issuer.transport.protocol() === 'rest' ? 'rest' : options.transport,
    // The client certificate is left out because it would take precedence over the token.
    tls: tls && { ca: tls.ca, serverName: tls.serverName },
    token: () => token.text,
  });
  const renew = async (call: CallOptions): Promise<void> => {
    const renewAtMs = clock.monotonicMs() + lifeSeconds * 800;
    token = { text: await requestToken(issuer, account, call), renewAtMs };
  };
  const send = async <T>({ signal }: CallOptions, call: () => Promise<T>): Promise<T> => {
    for (let isRetry = false; ; isRetry = true) {
      if (clock.monotonicMs() >= token.renewAtMs)
        await (renewal ??= renew({ signal }).finally(() => (renewal = undefined)));
      const used = token;
      try {
        return await call();
      } catch (error) {
        // A 401 means that the ServiceAccount was deleted or the signing key was replaced. The server has not processed
        // the request, so it is safe to retry once with a new token.
        if (isRetry || !isUnauthorized(error)) throw error;
        used.renewAtMs = -Infinity;
      }
    }
  };
  const { writeMany } = transport;
  const authenticated: Transport = {
    ...transport,
    discover: (call) => send(call, () => transport.discover(call)),
    get: (ref, call) => send(call, () => transport.get(ref, call)),
    list: (ref, call) => send(call, () => transport.list(ref, call)),
    create: (ref, object, call) => send(call, () => transport.create(ref, object, call)),
    ...(writeMany && { writeMany: (writes, call) => send(call, () => writeMany(writes, call)) }),
    update: (ref, object, call) => send(call, () => transport.update(ref, object, call)),
    patch: (ref, patch, call) => send(call, () => transport.patch(ref, patch, call)),
    delete: (ref, body, call) => send(call, () => transport.delete(ref, body, call)),
  };
  const client = clientOver(authenticated, { fieldManager, fence: undefined });
  return issuer.fence ? client.withFence(issuer.fence) : client;
}

async function requestToken(issuer: ApiClient, account: ObjectName, call: CallOptions): Promise<string> {
  const accounts = issuer.resource(serviceAccounts);
  const spec = { expirationSeconds: lifeSeconds };
  const request = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenRequest', metadata: account, spec };
  const ask = (): Promise<unknown> => accounts.subresource('token').create(account, request as KubeObject, call);
  const createAndAsk = async (error: unknown): Promise<unknown> => {
    if (!isNotFound(error)) throw error;
    await unlessAlreadyExists(accounts.create({ apiVersion: 'v1', kind: 'ServiceAccount', metadata: account }, call));
    return await ask();
  };
  // A NotFound from the token request is converted to another error. Otherwise the caller would conclude that the
  // object of its own request does not exist.
  const answer = await ask()
    .catch(createAndAsk)
    .catch((error: unknown) => {
      throw isNotFound(error)
        ? badResponse(`failed to get a token for the ServiceAccount ${account.name}: ${error.message}`)
        : error;
    });
  const token = isRecord(answer) && isRecord(answer['status']) ? answer['status']['token'] : undefined;
  if (typeof token !== 'string') throw badResponse('the TokenRequest has no token');
  return token;
}
