/**
 * This file reads and writes the membership Secret, in which a child cluster stores all information about its parent.
 * The agent therefore has no local state, and can run on any machine.
 */
import { type Secret, secrets } from '@flotilla/api';
import { type ApiClient, unlessNotFound } from '@flotilla/api-client';
import { systemNamespace } from '../clusters/names.ts';
import type { ParentAccess } from './invitation.ts';

export const membershipSecret = { namespace: systemNamespace, name: 'parent-cluster' };

export interface Membership extends ParentAccess {
  /** The child cluster's name. Together with `namespace`, it identifies the child's ManagedCluster in the parent. */
  readonly name: string;
  readonly namespace: string;
}

/**
 * The keys of the membership Secret. `id` and `secret` are written before the child registers with the parent, so that
 * an interrupted join can be repeated.
 */
type Fields = Partial<Record<keyof Membership | 'id' | 'secret', string>>;

export function decodeMembershipFields(secret: Secret | undefined): Fields {
  const entries = Object.entries(secret?.data ?? {});
  return Object.fromEntries(entries.map(([key, value]) => [key, Buffer.from(value, 'base64').toString()]));
}

/**
 * Converts the membership Secret's fields to a Membership. Returns undefined if a field is missing, which means that
 * the cluster has not joined a parent.
 */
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
