/**
 * Facts for discovery besides the kinds: the order of groups, and the groups of other servers. The value never changes: a new one
 * replaces it.
 */
import type { Priority, ResourceDiscovery } from '@flotilla/api';

export interface AggregatedVersion {
  readonly group: string;
  readonly version: string;
  /** As its server listed them last. */
  readonly resources: readonly ResourceDiscovery[];
  /** The URL of the version's OpenAPI document; undefined when the server has none. */
  readonly openApiUrl: string | undefined;
  /** Whether its server answered the last time. */
  readonly isCurrent: boolean;
}

export interface ApiView {
  /** The name of an APIService → its priorities. */
  readonly priorities: ReadonlyMap<string, Priority>;
  readonly aggregated: readonly AggregatedVersion[];
}

export const emptyView: ApiView = { priorities: new Map(), aggregated: [] };
