/** Feeds, which name what is deployed, and the identities that are derived from them. */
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

/** Such as `apps/Deployment`, or `/Service` in the core group. */
export function formatGroupKind({ apiVersion, kind }: Pick<Feed, 'apiVersion' | 'kind'>): string {
  return `${parseApiVersion(apiVersion).group}/${kind}`;
}

/** The identity of an object, which is the same in all versions of its kind. */
export const feedId = (feed: Feed): string => `${formatGroupKind(feed)}/${feed.namespace ?? ''}/${feed.name}`;

/** For messages. */
export const feedText = (feed: Feed): string => `${feed.kind} ${nameKey(feed)}`;

export const isChart = (feed: Feed): boolean => formatGroupKind(feed) === `${appsGroup}/HelmChart`;

/** Whether replicas are interchangeable, so that running some of them twice does no harm. */
export const isStateless = (feed: Feed): boolean =>
  ['apps/Deployment', 'apps/ReplicaSet'].includes(formatGroupKind(feed));

export const isDivisible = (feed: Feed): boolean => isStateless(feed) || formatGroupKind(feed) === 'apps/StatefulSet';

/** 64 bits, in hexadecimal. */
export function shortDigest(value: unknown): string {
  return createHash('sha256').update(stableJson(value)).digest('hex').slice(0, 16);
}

/** A valid object name that resembles `hint` and is unique for `identity`. */
export function derivedName(hint: string, identity: string): string {
  const words =
    hint
      .toLowerCase()
      .slice(0, 60)
      .match(/[a-z0-9]+/g) ?? [];
  return [...words, shortDigest(identity)].join('-');
}
