/** Creates an HTTPS agent for servers in the cluster network, which keeps connections open between requests. */
import { Agent, type RequestOptions } from 'node:https';
import { PassThrough } from 'node:stream';
import type { ConnectionOptions } from 'node:tls';
import { underHttps } from '@flotilla/base';
import type { ClusterDial } from './dial.ts';
import type { Outside } from './outside.ts';

/** An idle connection is closed after this time. Otherwise the server might close it just as a request is sent. */
const idleMaxMs = 30_000;

/** The TLS settings of the agent. Certificates and keys are in PEM format. */
export interface AgentTls {
  /** Default: the machine's CAs. */
  readonly ca?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  /** If false, the server's certificate is not verified. Default: true. */
  readonly rejectUnauthorized?: boolean;
  /** A custom check of the server's certificate, which replaces the default host name check. */
  readonly checkServerIdentity?: ConnectionOptions['checkServerIdentity'];
  /** Maximum number of cached TLS sessions. 0 disables session resumption. Default: 100. */
  readonly maxCachedSessions?: number;
}

export function secureAgent(
  tls: AgentTls,
  { dial, outside }: { readonly dial: ClusterDial; readonly outside: Outside },
): Agent {
  const { checkServerIdentity, rejectUnauthorized = true, maxCachedSessions = 100 } = tls;
  const agent = new Agent({ keepAlive: true, timeout: idleMaxMs, rejectUnauthorized, maxCachedSessions });
  const secureContext = outside.secureContext(tls);
  const secure = agent.createConnection.bind(agent);
  agent.createConnection = (options, connected) => {
    dial({ host: options.host ?? '', port: Number(options.port) }).then(
      (socket) => {
        const overSocket: RequestOptions & Pick<ConnectionOptions, 'socket' | 'secureContext'> = {
          ...options,
          socket: underHttps(socket),
          secureContext,
          ...(checkServerIdentity && { checkServerIdentity }),
        };
        const secured = secure(overSocket) ?? socket;
        // Errors reach the caller through the request. A further error after the request has ended must not crash.
        secured.on('error', () => undefined);
        connected?.(null, secured);
      },
      (error: Error) => connected?.(error, new PassThrough()),
    );
    return undefined;
  };
  return agent;
}
