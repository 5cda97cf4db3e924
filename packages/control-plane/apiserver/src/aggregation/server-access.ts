/**
 * How this server speaks with an aggregated one: over TLS, at the address of its Service, as a front proxy. The certificate of the other
 * server must be for `NAME.NAMESPACE.svc`.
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

/** The certificate and key, as PEM, that this server shows as a front proxy. */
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
  /** Whether the aggregated server trusts this header when it comes from its front proxy. */
  readonly isBelieved: (header: string) => boolean;
  /** The JSON at a path, asked for with all rights. @throws OperatingError when there is no good answer in time. */
  ask(path: string): Promise<unknown>;
  close(): void;
}

const self: User = { name: 'system:kube-aggregator', groups: ['system:masters'] };
const askTimeoutMs = 5_000;

/** @param spec of an APIService with a service. */
export function serverAccess(
  spec: APIService['spec'],
  { dial, reader, certificate, frontProxy }: AggregationNetwork,
): ServerAccess {
  const { service, caBundle = '', insecureSkipTLSVerify = false } = spec;
  const { name = '', namespace = '', port = 443 } = service ?? {};
  const host = `${name}.${namespace}.svc`;
  const ca = caBundle === '' ? undefined : Buffer.from(caBundle, 'base64').toString();
  const tls = { ...certificate, ca, rejectUnauthorized: !insecureSkipTLSVerify };
  const connect: typeof dial = async () => dial(await serviceAddress(reader, { namespace, name, port }));
  const agent = secureAgent(tls, connect);
  const headers = Object.fromEntries(Object.entries(userHeaders(self)).map(([key, values]) => [key, values.join()]));
  return {
    host,
    port,
    agent,
    isBelieved: (header) => frontProxy !== undefined && namesUser(header, frontProxy),
    ask: (path) =>
      askJson({
        method: 'GET',
        url: new URL(`https://${host}:${port}${path}`),
        headers,
        tls,
        connect: () => connect({ host, port }),
        timeoutMs: askTimeoutMs,
      }),
    close: () => agent.destroy(),
  };
}
