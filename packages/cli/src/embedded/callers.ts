/** The callers of an embedded cluster's API server, and their tokens. */
import { randomBytes } from 'node:crypto';
import { type ApiClient, createApiClient } from '@flotilla/api-client';

/** Caller → its user name and group. */
const callers = {
  admin: ['flotilla-admin', 'system:masters'],
  scheduler: ['system:kube-scheduler', ''],
  controllers: ['system:kube-controller-manager', ''],
  nodes: ['flotilla-nodes', 'system:masters'],
} as const;
export type Caller = keyof typeof callers;

export interface Tokens {
  readonly of: Readonly<Record<Caller, string>>;
  /** As `--token-auth-file` takes them. */
  readonly file: string;
}

export function drawTokens(): Tokens {
  const draw = (): string => randomBytes(24).toString('hex');
  const of = { admin: draw(), scheduler: draw(), controllers: draw(), nodes: draw() };
  const lines = Object.entries(callers).map(([caller, [user, group]]) => {
    const groups = group === '' ? '' : `,"${group}"`;
    return `${of[caller as Caller]},${user},${caller}${groups}\n`;
  });
  return { of, file: lines.join('') };
}

export interface CallersServer {
  /** `https://host:port` */
  readonly server: string;
  /** PEM: what the server's certificate is verified against. */
  readonly authority: string;
  readonly tokens: Tokens;
}

export function clientOf(caller: Caller, { server, authority, tokens }: CallersServer): ApiClient {
  const [fieldManager] = callers[caller];
  return createApiClient({
    transport: 'grpc',
    grpcEngine: 'builtin',
    server,
    tls: { ca: authority },
    token: tokens.of[caller],
    fieldManager,
  });
}
