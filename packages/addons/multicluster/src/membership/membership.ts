/** A child keeps all that it knows of its parent in one Secret. So its agent has no state, and can run on any machine. */
import { type Secret, secrets } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { systemNamespace } from '../clusters/names.ts';
import type { ParentAccess } from './invitation.ts';

export const membershipSecret = { namespace: systemNamespace, name: 'parent-cluster' };

export interface Membership extends ParentAccess {
  /** With `namespace`, it names the child's ManagedCluster. */
  readonly name: string;
  readonly namespace: string;
}

/** `id` and `secret` are written before the parent is asked, so that an interrupted join can be repeated. */
type Fields = Partial<Record<keyof Membership | 'id' | 'secret', string>>;

export function decodeMembershipFields(secret: Secret | undefined): Fields {
  const entries = Object.entries(secret?.data ?? {});
  return Object.fromEntries(entries.map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]));
}

/** Undefined unless the cluster has joined. */
export function toMembership({ name, namespace, servers, authority, token }: Fields): Membership | undefined {
  if (!name || !namespace || !servers || !authority || !token) return undefined;
  return { name, namespace, authority, token, servers: servers.split(',') };
}

export async function readFields(child: ApiClient): Promise<Fields> {
  return decodeMembershipFields(await unlessNotFound(child.resource(secrets).get(membershipSecret)));
}

export async function writeFields(child: ApiClient, stringData: Fields): Promise<void> {
  await child.resource(secrets).patch(membershipSecret, { type: 'application/merge-patch+json', body: { stringData } });
}

export async function readMembership(child: ApiClient): Promise<Membership | undefined> {
  return toMembership(await readFields(child));
}
