/**
 * Starts the components that serve custom resources. They watch the CustomResourceDefinitions, serve the resources that
 * these define, and update each definition's status.
 */
import type { Clock, Logger, TaskGroup } from '@flotilla/base';
import type { Metrics } from '@flotilla/base/metrics';
import { type ConversionOf, type LiveKinds, plainConversion, serviceUnavailable, unknownResource } from '@flotilla/api';
import type { Registry } from '../registry/registry.ts';
import type { WriteContext } from '../registry/request.ts';
import { type StatusKeeper, keepStatuses } from './definition-status.ts';
import { type DefinitionsOptions, followDefinitions } from './definitions.ts';
import { expireMetricsOfRemovedResources } from './metrics-expiry.ts';
import { type AskWebhook, webhookConversion } from './webhook-conversion.ts';

export interface CustomResources {
  /** Resolves once all CustomResourceDefinitions that existed at startup are served. */
  readonly complete: Promise<void>;
  /**
   * Returns the error for a request for a resource that is not served. While the CustomResourceDefinitions are still
   * loading, this is ServiceUnavailable instead of NotFound, because the resource may exist and a client could act on a
   * false NotFound.
   */
  missing(): Error;
}

const notYet = 'the request has been made before all known HTTP paths have been installed, please try again';

export function serveCustomResources(options: {
  readonly registry: Registry;
  readonly kinds: LiveKinds;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly tasks: TaskGroup;
  /** The request context for the API server's own writes. */
  readonly context: WriteContext;
  readonly askWebhook: AskWebhook;
  readonly onDefinition: DefinitionsOptions['onDefinition'];
}): CustomResources {
  const { tasks, context, askWebhook } = options;
  const conversionOf: ConversionOf = ({ spec: { conversion } }, versions) =>
    conversion?.strategy === 'Webhook'
      ? webhookConversion(conversion, versions, askWebhook)
      : plainConversion(versions);
  expireMetricsOfRemovedResources(options);
  let keeper: StatusKeeper | undefined;
  const definitions = followDefinitions({ ...options, conversionOf, onChange: (names) => keeper?.look(names) });
  keeper = keepStatuses({ ...options, definitions, conversionOf });
  tasks.run('CRD controller', () => definitions.run(context));
  return {
    complete: definitions.complete,
    missing: () => (definitions.isComplete ? unknownResource() : serviceUnavailable(notYet)),
  };
}
