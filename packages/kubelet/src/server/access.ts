/**
 * Decides who may call a kubelet. A certificate or a token identifies the client. The API server verifies the token and
 * decides on each right. Its answers are cached for a while, as in Kubernetes.
 */
import { X509Certificate, createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { TLSSocket } from 'node:tls';
import { nodeKeyExtra, subjectAccessReviews, tokenReviews, type UserInfo } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { createTtlCache, messageOf, publicKeyHash, type Clock, type Logger } from '@flotilla/base';
import { shownCertificate } from '@flotilla/wire';
import { HttpProblem } from './http-problem.ts';
import { rightsFor } from './request-rights.ts';

export type AuthorizationMode = 'Webhook' | 'AlwaysAllow';

export interface AccessOptions {
  readonly client: ApiClient;
  readonly nodeName: string;
  /** `Webhook`: the API server decides. `AlwaysAllow`: every authenticated client may do everything. */
  readonly authorizationMode: AuthorizationMode;
  /** Whether a client without any credential is `system:anonymous` instead of being refused. */
  readonly anonymousAuth: boolean;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Access {
  /**
   * @throws HttpProblem 401 for an unknown client, 403 for a client without the right, 500 when the API server can't be
   * asked
   */
  check(request: IncomingMessage): Promise<void>;
}

const tokenTtlMs = 120_000;
const allowedTtlMs = 300_000;
const deniedTtlMs = 30_000;
const rememberedMax = 4_096;

const anonymous: UserInfo = { username: 'system:anonymous', groups: ['system:unauthenticated'] };

export function createAccess(options: AccessOptions): Access {
  const { client, nodeName, authorizationMode, anonymousAuth, clock, logger } = options;
  const users = createTtlCache<UserInfo | undefined>({ clock, capacity: rememberedMax, ttlMs: () => tokenTtlMs });
  const rights = createTtlCache<boolean>({
    clock,
    capacity: rememberedMax,
    ttlMs: (isAllowed) => (isAllowed ? allowedTtlMs : deniedTtlMs),
  });

  const userOfToken = async (token: string): Promise<UserInfo | undefined> => {
    const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenReview', metadata: { name: '' } };
    const { status } = await client.resource(tokenReviews).create({ ...review, spec: { token } });
    return status?.authenticated === true ? status.user : undefined;
  };

  const mayDo = async (user: UserInfo, verb: string, subresource: string): Promise<boolean> => {
    const { username, uid, groups, extra } = user;
    const resourceAttributes = { verb, version: 'v1', resource: 'nodes', subresource, name: nodeName };
    const { status } = await client.resource(subjectAccessReviews).create({
      apiVersion: 'authorization.k8s.io/v1',
      kind: 'SubjectAccessReview',
      metadata: { name: '' },
      spec: { resourceAttributes, user: username, uid, groups, extra },
    });
    return status?.allowed === true;
  };

  const userOf = async (request: IncomingMessage): Promise<UserInfo | undefined> => {
    const socket = request.socket as TLSSocket;
    const certificate = socket.authorized ? shownCertificate(socket) : undefined;
    // A connection may outlive its certificate.
    if (certificate && certificate.commonName !== '' && clock.wallMs() <= certificate.validUntilMs) {
      const { commonName, organizations, der } = certificate;
      const user = { username: commonName, groups: [...organizations, 'system:authenticated'] };
      if (!der || !organizations.includes('system:nodes')) return user;
      // Only the API server knows whether this key is still the node's.
      return { ...user, extra: { [nodeKeyExtra]: [publicKeyHash(new X509Certificate(der).publicKey)] } };
    }
    const [, token] = /^Bearer +(\S+)$/i.exec(request.headers.authorization ?? '') ?? [];
    if (token !== undefined) return users.get(digestOf(token), () => userOfToken(token));
    const hasNone = request.headers.authorization === undefined && !shownCertificate(socket);
    return hasNone && anonymousAuth ? anonymous : undefined;
  };

  const asked = async <T>(what: string, answer: Promise<T>): Promise<T> => {
    try {
      return await answer;
    } catch (error) {
      logger.warn('delegated authentication or authorization failed', { about: what, reason: messageOf(error) });
      throw new HttpProblem(500, `${what} error: ${messageOf(error)}`);
    }
  };

  return {
    async check(request) {
      const user = await asked('Authentication', userOf(request));
      if (!user) throw new HttpProblem(401, 'Unauthorized');
      if (authorizationMode === 'AlwaysAllow') return;
      const { pathname: path } = new URL(request.url ?? '/', 'https://kubelet');
      const { verb, subresources } = rightsFor({ method: request.method ?? '', path });
      for (const subresource of subresources) {
        const key = digestOf(JSON.stringify([user, verb, subresource]));
        const ask = (): Promise<boolean> => mayDo(user, verb, subresource);
        // A node's removal takes effect at once.
        const answer = async () => (user.extra?.[nodeKeyExtra] ? ask() : rights.get(key, ask));
        if (await asked('Authorization', answer())) return;
      }
      const who = `user=${user.username ?? ''}, verb=${verb}, resource=nodes`;
      throw new HttpProblem(403, `Forbidden (${who}, subresource(s)=[${subresources.join(' ')}])`);
    },
  };
}

/** The cache stores digests, so it keeps no tokens, and a client cannot choose the size of an entry. */
function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('base64');
}
