/**
 * Delegated authentication and authorization. A certificate or a token identifies the client. The API server verifies the
 * token and decides on each right. Its answers are cached for a while, as in Kubernetes.
 */
import { X509Certificate, createHash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';
import type { TLSSocket } from 'node:tls';
import {
  type SubjectAccessReview,
  type UserInfo,
  nodeKeyExtra,
  subjectAccessReviews,
  tokenReviews,
} from '@flotilla/api';
import { type Clock, createTtlCache, publicKeyHash } from '@flotilla/base';
import { shownCertificate } from '@flotilla/wire';
import type { ApiClient } from '../client/client.ts';

export type RequestedAccess = Pick<SubjectAccessReview['spec'], 'resourceAttributes' | 'nonResourceAttributes'>;

/** Both methods reject if the API server can't be asked. */
export interface DelegatedAccess {
  /** Returns `anonymousUser` for a request without any credential, and undefined for an invalid one. */
  authenticate(request: IncomingMessage): Promise<UserInfo | undefined>;
  allows(user: UserInfo, access: RequestedAccess): Promise<boolean>;
}

export const anonymousUser: UserInfo = { username: 'system:anonymous', groups: ['system:unauthenticated'] };

const tokenTtlMs = 120_000;
const allowedTtlMs = 300_000;
const deniedTtlMs = 30_000;
const capacity = 4_096;

export function createDelegatedAccess(client: ApiClient, clock: Clock): DelegatedAccess {
  const users = createTtlCache<UserInfo | undefined>({ clock, capacity, ttlMs: () => tokenTtlMs });
  const rights = createTtlCache<boolean>({
    clock,
    capacity,
    ttlMs: (isAllowed) => (isAllowed ? allowedTtlMs : deniedTtlMs),
  });
  return {
    async authenticate(request) {
      const socket = request.socket as TLSSocket;
      const certified = certifiedUser(socket, clock);
      if (certified) return certified;
      const [, token] = /^Bearer +(\S+)$/i.exec(request.headers.authorization ?? '') ?? [];
      if (token !== undefined) return users.get(digestOf(token), () => reviewToken(client, token));
      return request.headers.authorization === undefined && !shownCertificate(socket) ? anonymousUser : undefined;
    },
    async allows(user, access) {
      const review = (): Promise<boolean> => reviewAccess(client, user, access);
      // A node's removal takes effect at once.
      return user.extra?.[nodeKeyExtra] ? review() : rights.get(digestOf(JSON.stringify([user, access])), review);
    },
  };
}

function certifiedUser(socket: TLSSocket, clock: Clock): UserInfo | undefined {
  const certificate = socket.authorized ? shownCertificate(socket) : undefined;
  // A connection may outlive its certificate.
  if (!certificate || certificate.commonName === '' || clock.wallMs() > certificate.validUntilMs) return undefined;
  const { commonName, organizations, der } = certificate;
  const user = { username: commonName, groups: [...organizations, 'system:authenticated'] };
  if (!der || !organizations.includes('system:nodes')) return user;
  // Only the API server knows whether this key is still the node's.
  return { ...user, extra: { [nodeKeyExtra]: [publicKeyHash(new X509Certificate(der).publicKey)] } };
}

async function reviewToken(client: ApiClient, token: string): Promise<UserInfo | undefined> {
  const review = { apiVersion: 'authentication.k8s.io/v1', kind: 'TokenReview', metadata: { name: '' } };
  const { status } = await client.resource(tokenReviews).create({ ...review, spec: { token } });
  return status?.authenticated === true ? status.user : undefined;
}

async function reviewAccess(client: ApiClient, user: UserInfo, access: RequestedAccess): Promise<boolean> {
  const { username, uid, groups, extra } = user;
  const { status } = await client.resource(subjectAccessReviews).create({
    apiVersion: 'authorization.k8s.io/v1',
    kind: 'SubjectAccessReview',
    metadata: { name: '' },
    spec: { ...access, user: username, uid, groups, extra },
  });
  return status?.allowed === true;
}

/** The cache stores digests, so it keeps no tokens, and a client cannot choose the size of an entry. */
function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('base64');
}
