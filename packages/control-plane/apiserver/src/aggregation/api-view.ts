/**
 * Defines the data that discovery needs in addition to the served kinds: the priorities of API groups, and the group
 * versions of aggregated servers. An `ApiView` is immutable, and is replaced when something changes.
 */
import type { Priority, ResourceDiscovery } from '@flotilla/api';

export interface AggregatedVersion {
  readonly group: string;
  readonly version: string;
  /** The resources from the aggregated server's most recent discovery response. */
  readonly resources: readonly ResourceDiscovery[];
  /** The URL of the version's OpenAPI document; undefined when the server has none. */
  readonly openApiUrl: string | undefined;
  /** True if the aggregated server responded to the most recent discovery request. */
  readonly isCurrent: boolean;
}

export interface ApiView {
  /** The group and version priorities of each APIService, by APIService name. */
  readonly priorities: ReadonlyMap<string, Priority>;
  readonly aggregated: readonly AggregatedVersion[];
}

export const emptyView: ApiView = { priorities: new Map(), aggregated: [] };
