/**
 * The admission chain, which checks and modifies writes in addition to authorization (`auth/`) and validation
 * (`@flotilla/api`). It runs a list of plugins in the same order as Kubernetes, and passes all of them the same
 * attributes. Mutating plugins run before the object is validated. Validating plugins run afterwards, so they see the
 * object that will be stored. All plugins run on every attempt of a write, right before the transaction, so a write
 * that is retried after a conflict is checked again.
 */
import { deepEqual, type GroupResource, type KubeObject } from '@flotilla/api';
import { RequestSlice } from '../request/scheduler.ts';
import type { AdmissionMetrics } from './metrics.ts';
import {
  type AdmissionAttributes,
  type AdmissionPlugin,
  type ClusterReader,
  type Reservation,
  qualifiedName,
} from './plugin.ts';

export interface Admission {
  /**
   * Runs each plugin's `screen` check, which looks only at the stored object, before the request body is read.
   * @throws ApiError from the first plugin that rejects the request.
   */
  screen(attributes: AdmissionAttributes): void;
  /**
   * Runs the mutating plugins and returns the modified object.
   * @throws ApiError from the first plugin that rejects the request.
   */
  mutate(attributes: AdmissionAttributes, cluster: ClusterReader): Promise<KubeObject>;
  /**
   * Runs the validating plugins.
   * @throws ApiError from the first plugin that rejects the request.
   */
  validate(attributes: AdmissionAttributes, cluster: ClusterReader): Promise<void>;
  /**
   * Runs the `reserve` hook of each plugin and returns the reservations. The caller must call `over` on each
   * reservation when the transaction has finished.
   * @param after the object that the write will store, or undefined if the write removes the object.
   * @throws ApiError from the first plugin that rejects the request.
   */
  reserve(
    attributes: AdmissionAttributes,
    after: KubeObject | undefined,
    cluster: ClusterReader,
  ): Promise<readonly Reservation[]>;
}

/** The plugins that apply to one resource, grouped by the hook that they implement. */
interface Concerned {
  readonly screening: readonly Hook<'screen'>[];
  readonly mutating: readonly Hook<'mutate'>[];
  readonly validating: readonly Hook<'validate'>[];
  readonly reserving: readonly Hook<'reserve'>[];
}

type Hook<K extends keyof AdmissionPlugin> = AdmissionPlugin & Required<Pick<AdmissionPlugin, K>>;

export function admissionChain(plugins: readonly AdmissionPlugin[], metrics: AdmissionMetrics): Admission {
  const forWrites = concernedAmong(plugins);
  const forOrders = concernedAmong(plugins.filter(({ seesOrders }) => seesOrders === true));
  const forBoundPods = concernedAmong(plugins.filter(({ seesBoundPods }) => seesBoundPods === true));
  const concernedBy = ({ resource, subresource, subject }: AdmissionAttributes): Concerned => {
    if (subject.type === 'order') return forOrders(resource);
    return subject.type === 'consequence' && subresource === 'binding' ? forBoundPods(resource) : forWrites(resource);
  };

  return {
    screen(attributes) {
      for (const plugin of concernedBy(attributes).screening) plugin.screen(attributes);
    },
    async mutate(attributes, cluster) {
      const left = new Map<string, KubeObject>();
      let isChangedByUsers = false;
      const slice = new RequestSlice();
      const timer = metrics.step('admit', attributes.operation);
      const round = async (start: KubeObject, isSecond: boolean): Promise<KubeObject> => {
        let present: AdmissionAttributes = { ...attributes, object: start, repeats: { isSecond, left } };
        for (const plugin of concernedBy(attributes).mutating) {
          timer.next(plugin.name);
          if (isIdle(plugin, cluster)) continue;
          const result = plugin.mutate(present, cluster);
          const object = result instanceof Promise ? await result : result;
          if (slice.isOver) await slice.renew();
          if (object === present.object) continue;
          if (plugin.runsUserRules === true) isChangedByUsers ||= !deepEqual(object, present.object);
          present = { ...present, object };
        }
        return present.object;
      };
      let isRejected = true;
      try {
        const object = await round(attributes.object, false);
        const isNews = isChangedByUsers || Array.from(left.values()).some((seen) => !deepEqual(seen, object));
        const admitted = isNews ? await round(object, true) : object;
        isRejected = false;
        return admitted;
      } finally {
        timer.end({ isRejected });
      }
    },
    async validate(attributes, cluster) {
      const timer = metrics.step('validate', attributes.operation);
      const slice = new RequestSlice();
      let isRejected = true;
      try {
        for (const plugin of concernedBy(attributes).validating) {
          timer.next(plugin.name);
          const result = isIdle(plugin, cluster) ? undefined : plugin.validate(attributes, cluster);
          if (result) await result;
          if (slice.isOver) await slice.renew();
        }
        isRejected = false;
      } finally {
        timer.end({ isRejected });
      }
    },
    async reserve(attributes, after, cluster) {
      const reservations: Reservation[] = [];
      try {
        for (const plugin of concernedBy(attributes).reserving) {
          if (isIdle(plugin, cluster)) continue;
          const reservation = await plugin.reserve(attributes, after, cluster);
          if (reservation) reservations.push(reservation);
        }
      } catch (error) {
        for (const { over } of reservations) over(undefined);
        throw error;
      }
      return reservations;
    },
  };
}

function isIdle({ configuredBy }: AdmissionPlugin, cluster: ClusterReader): boolean {
  return configuredBy !== undefined && cluster.hasNone(configuredBy);
}

function concernedAmong(plugins: readonly AdmissionPlugin[]): (resource: GroupResource) => Concerned {
  const named = new Set(plugins.flatMap(({ resources = [] }) => resources));
  const byResource = new Map([...named].map((name) => [name, concerned(plugins, name)]));
  // Resources that are not in any plugin's `resources` list share one set of plugins, so that `byResource` does not
  // grow with custom resources.
  const forOthers = concerned(plugins, '');
  return (resource) => byResource.get(qualifiedName(resource)) ?? forOthers;
}

function concerned(plugins: readonly AdmissionPlugin[], resource: string): Concerned {
  const own = plugins.filter(({ resources }) => resources?.includes(resource) !== false);
  return {
    screening: own.filter((plugin): plugin is Hook<'screen'> => plugin.screen !== undefined),
    mutating: own.filter((plugin): plugin is Hook<'mutate'> => plugin.mutate !== undefined),
    validating: own.filter((plugin): plugin is Hook<'validate'> => plugin.validate !== undefined),
    reserving: own.filter((plugin): plugin is Hook<'reserve'> => plugin.reserve !== undefined),
  };
}
