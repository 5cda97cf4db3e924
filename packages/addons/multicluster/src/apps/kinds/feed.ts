/**
 * This file defines the Feed, a reference to an object that a Subscription deploys, and the IDs and names that are
 * derived from a feed.
 */
import { createHash } from 'node:crypto';
import { type KubeObject, parseApiVersion, stableJson } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';

export const appsGroup = 'apps.clusternet.io';

export interface Feed {
  readonly apiVersion: string;
  readonly kind: string;
  readonly namespace?: string | undefined;
  readonly name: string;
}

export function toFeed({ apiVersion, kind, metadata: { namespace, name } }: KubeObject): Feed {
  return { apiVersion, kind, name, ...(namespace && { namespace }) };
}

/** Returns a feed's API group and kind, such as `apps/Deployment`, or `/Service` for the core group. */
export function formatGroupKind({ apiVersion, kind }: Pick<Feed, 'apiVersion' | 'kind'>): string {
  return `${parseApiVersion(apiVersion).group}/${kind}`;
}

/** Returns a string that identifies a feed's object, regardless of the API version. */
export const feedId = (feed: Feed): string => `${formatGroupKind(feed)}/${feed.namespace ?? ''}/${feed.name}`;

/** Formats a feed for use in messages, such as `Deployment shop/web`. */
export const feedText = (feed: Feed): string => `${feed.kind} ${nameKey(feed)}`;

export const isChart = (feed: Feed): boolean => formatGroupKind(feed) === `${appsGroup}/HelmChart`;

/**
 * Returns true for a Deployment or ReplicaSet. Their replicas are interchangeable, so it is safe to run some of them in
 * two clusters at once.
 */
export const isStateless = (feed: Feed): boolean =>
  ['apps/Deployment', 'apps/ReplicaSet'].includes(formatGroupKind(feed));

export const isDivisible = (feed: Feed): boolean => isStateless(feed) || formatGroupKind(feed) === 'apps/StatefulSet';

/** Returns the first 64 bits of the SHA-256 hash of a value's JSON, in hexadecimal. */
export function shortDigest(value: unknown): string {
  return createHash('sha256').update(stableJson(value)).digest('hex').slice(0, 16);
}

/**
 * Returns a valid object name that consists of the words of `hint` and a digest of `identity`, which makes the name
 * unique.
 */
export function derivedName(hint: string, identity: string): string {
  const words =
    hint
      .toLowerCase()
      .slice(0, 60)
      .match(/[a-z0-9]+/g) ?? [];
  return [...words, shortDigest(identity)].join('-');
}
