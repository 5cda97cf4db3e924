/**
 * Delegated authentication and authorization for a component's own HTTP server. A client is identified by a certificate
 * or a bearer token. The API server verifies tokens (TokenReview) and authorizes each request (SubjectAccessReview). As
 * in Kubernetes, the results are cached for a while.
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

type RequestedAccess = Pick<SubjectAccessReview['spec'], 'resourceAttributes' | 'nonResourceAttributes'>;

/**
 * Authenticates and authorizes requests through the API server. Both methods reject if the request to the API server
 * fails.
 */
export interface DelegatedAccess {
  /**
   * Returns the user who sent the request. Returns `anonymousUser` if the request has no credentials, and undefined if
   * its credentials are invalid.
   */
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
      // Decisions about nodes are not cached, so that a node loses access as soon as it is removed from the cluster.
      return user.extra?.[nodeKeyExtra] ? review() : rights.get(digestOf(JSON.stringify([user, access])), review);
    },
  };
}

function certifiedUser(socket: TLSSocket, clock: Clock): UserInfo | undefined {
  const certificate = socket.authorized ? shownCertificate(socket) : undefined;
  // The expiry is checked on every request, because a connection may stay open after its certificate has expired.
  if (!certificate || certificate.commonName === '' || clock.wallMs() > certificate.validUntilMs) return undefined;
  const { commonName, organizations, der } = certificate;
  const user = { username: commonName, groups: [...organizations, 'system:authenticated'] };
  if (!der || !organizations.includes('system:nodes')) return user;
  // Pass the hash of the node's public key to the API server, because only the API server knows whether the key still
  // belongs to that node.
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

/**
 * Returns the SHA-256 digest that is used as a cache key. With digests as keys, the cache holds no tokens, and a client
 * cannot control the size of an entry.
 */
function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('base64');
}
