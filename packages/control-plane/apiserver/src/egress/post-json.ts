/**
 * Posts JSON to admission and conversion webhooks, which are addressed by a URL or by a Service in the cluster.
 *
 * Connections are reused. Each call first chooses a ready endpoint, and then takes a connection from the pool for that
 * endpoint, server name and `caBundle`. A changed `caBundle` or EndpointSlice therefore applies to the very next call.
 */
import type { Agent } from 'node:https';
import type { admissionregistrationV1 as v1, Kind, KubeObject } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import { type ConnectionPool, askJson } from './ask-json.ts';
import type { ClusterDial } from './dial.ts';
import type { Outside } from './outside.ts';
import { secureAgent } from './secure-agent.ts';
import { serviceAddress } from './service-address.ts';

export interface WebhookNetwork {
  /** Connects to addresses in the cluster's network. */
  readonly dial: ClusterDial;
  readonly outside: Outside;
  readonly reader: {
    get<T extends KubeObject>(kind: Kind<T>, name: string, namespace?: string): Promise<T | undefined>;
    list<T extends KubeObject>(kind: Kind<T>, namespace?: string): Promise<readonly T[]>;
  };
}

export interface WebhookCall {
  readonly client: v1.WebhookClientConfig;
  readonly body: unknown;
  readonly timeoutSeconds: number;
  /** Maximum size of the response body. Default: the default of `askJson` (3 MiB). */
  readonly answerMaxBytes?: number;
}

export interface WebhookClient {
  /**
   * Posts a JSON body to a webhook and returns the parsed response.
   * @throws OperatingError with Kubernetes' message if the call fails or times out.
   */
  post(call: WebhookCall, reader: WebhookNetwork['reader']): Promise<unknown>;
  /** Closes the idle connections, and each of the others when its call ends. */
  close(): void;
}

/** A pool is replaced after this time, so that DNS names are resolved and certificates are verified again. */
const poolLifeMs = 60_000;

export function createWebhookClient({ dial, outside }: Omit<WebhookNetwork, 'reader'>, clock: Clock): WebhookClient {
  const pools = new Map<string, ConnectionPool>();
  let isClosed = false;
  const openPool = (key: string, agent: Agent): ConnectionPool => {
    const retire = (): void => {
      expiry.cancel();
      if (pools.get(key) === pool) pools.delete(key);
      agent.maxFreeSockets = 0;
      for (const socket of Object.values(agent.freeSockets).flat()) socket?.destroy();
    };
    const expiry = clock.after(poolLifeMs, retire);
    const pool = { agent, retire };
    pools.set(key, pool);
    if (isClosed) retire();
    return pool;
  };

  return {
    post({ client, body, timeoutSeconds, answerMaxBytes }, reader) {
      const { namespace = '', name = '', port = 443, path = '' } = client.service ?? {};
      const isService = client.url === undefined;
      const url = new URL(client.url ?? `https://${name}.${namespace}.svc:${port}${path}`);
      url.searchParams.set('timeout', `${timeoutSeconds}s`);
      const ca = Buffer.from(client.caBundle ?? '', 'base64').toString() || undefined;
      const chooseRoute = async () => {
        if (!isService) return { endpoint: undefined, dial: () => outside.dial(url) };
        const endpoint = await serviceAddress(reader, { namespace, name, port });
        return { endpoint, dial: () => dial(endpoint) };
      };
      return askJson({
        method: 'POST',
        url,
        body,
        timeoutMs: timeoutSeconds * 1000,
        answerMaxBytes,
        tls: { ca },
        outside,
        connect: async () => (await chooseRoute()).dial(),
        async choosePool() {
          const route = await chooseRoute();
          const key = [url.host, route.endpoint?.host, route.endpoint?.port, client.caBundle].join(' ');
          // Sessions are not resumed, because Node does not check the server's name in a resumed session.
          return (
            pools.get(key) ?? openPool(key, secureAgent({ ca, maxCachedSessions: 0 }, { dial: route.dial, outside }))
          );
        },
      });
    },
    close() {
      isClosed = true;
      for (const pool of pools.values()) pool.retire();
    },
  };
}
