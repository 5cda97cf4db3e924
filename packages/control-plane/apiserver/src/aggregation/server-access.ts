/**
 * Connects this API server to an aggregated API server. It connects over TLS to the address of the server's Service,
 * and authenticates as a front proxy. The aggregated server's certificate must be valid for `NAME.NAMESPACE.svc`.
 */
import type { Agent } from 'node:https';
import type { APIService } from '@flotilla/api';
import type { FrontProxySettings } from '@flotilla/wire';
import type { User } from '../request/user.ts';
import { askJson } from '../egress/ask-json.ts';
import type { WebhookNetwork } from '../egress/post-json.ts';
import { secureAgent } from '../egress/secure-agent.ts';
import { serviceAddress } from '../egress/service-address.ts';
import { namesUser, userHeaders } from './user-headers.ts';

/** The client certificate and key, in PEM format, that this API server presents as a front proxy. */
export interface ProxyCertificate {
  readonly cert: string | undefined;
  readonly key: string | undefined;
}

export interface AggregationNetwork extends WebhookNetwork {
  readonly certificate: ProxyCertificate;
  readonly frontProxy: FrontProxySettings | undefined;
}

export interface ServerAccess {
  readonly host: string;
  readonly port: number;
  readonly agent: Agent;
  /**
   * Returns true if the header is an identity header, which the aggregated server trusts when it comes from the front
   * proxy.
   */
  readonly isIdentityHeader: (header: string) => boolean;
  /**
   * Fetches the JSON at a path of the aggregated server, as a member of `system:masters`.
   * @throws OperatingError if the request fails or times out.
   */
  ask(path: string): Promise<unknown>;
  close(): void;
}

const self: User = { name: 'system:kube-aggregator', groups: ['system:masters'] };
const askTimeoutMs = 5_000;

/**
 * Creates a client for the aggregated server behind an APIService.
 * @param spec the spec of the APIService, which must have `service` set.
 */
export function serverAccess(
  spec: APIService['spec'],
  { dial, outside, reader, certificate, frontProxy }: AggregationNetwork,
): ServerAccess {
  const { service, caBundle = '', insecureSkipTLSVerify = false } = spec;
  const { name = '', namespace = '', port = 443 } = service ?? {};
  const host = `${name}.${namespace}.svc`;
  const ca = caBundle === '' ? undefined : Buffer.from(caBundle, 'base64').toString();
  const tls = { ...certificate, ca, rejectUnauthorized: !insecureSkipTLSVerify };
  const connect: typeof dial = async () => dial(await serviceAddress(reader, { namespace, name, port }));
  const agent = secureAgent(tls, { dial: connect, outside });
  const headers = Object.fromEntries(Object.entries(userHeaders(self)).map(([key, values]) => [key, values.join()]));
  return {
    host,
    port,
    agent,
    isIdentityHeader: (header) => frontProxy !== undefined && namesUser(header, frontProxy),
    ask: (path) =>
      askJson({
        method: 'GET',
        url: new URL(`https://${host}:${port}${path}`),
        headers,
        tls,
        outside,
        connect: () => connect({ host, port }),
        timeoutMs: askTimeoutMs,
      }),
    close: () => agent.destroy(),
  };
}
