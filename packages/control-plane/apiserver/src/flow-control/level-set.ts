/**
 * Manages the priority levels of one API server. It divides the server's seats among the levels and classifies requests
 * into them.
 */
import type { FlowSchema, PriorityLevelConfiguration } from '@flotilla/api';
import { type Classify, createFlowClassifier } from './classify.ts';
import { defaultLevels, defaultSchemas, isMandatory } from './defaults.ts';
import { PriorityLevel } from './priority-level.ts';

export interface LevelSet {
  /** The priority levels, by name. */
  readonly levels: ReadonlyMap<string, PriorityLevel>;
  readonly classify: Classify;
  /**
   * Replaces the configuration, adding the mandatory levels and FlowSchemas if they are missing. Call `letIn`
   * afterwards.
   */
  configure(levels: readonly PriorityLevelConfiguration[], schemas: readonly FlowSchema[]): void;
  /** Returns true if the level can occupy `width` more seats, either its own or borrowed from other levels. */
  fits(level: PriorityLevel, width: number): boolean;
  /** Starts the queued requests for which seats are now available. */
  letIn(): void;
}

/**
 * Creates the priority levels with the default configuration.
 * @param seats the total number of seats, which all levels share.
 */
export function createLevelSet(seats: number): LevelSet {
  const levels = new Map<string, PriorityLevel>();
  let classify: Classify = () => undefined;

  const configure: LevelSet['configure'] = (configurations, schemas) => {
    const known = new Map(configurations.map((one) => [one.metadata.name, one]));
    for (const one of defaultLevels)
      if (isMandatory(one) && !known.has(one.metadata.name)) known.set(one.metadata.name, one);
    for (const [name, configuration] of known) {
      const level = levels.get(name);
      if (level) level.configure(configuration);
      else levels.set(name, new PriorityLevel(configuration));
    }
    // A removed level stays until its last request has ended.
    for (const [name, level] of levels) if (!known.has(name) && level.isIdle) levels.delete(name);
    const shares = [...levels.values()].reduce((sum, level) => sum + level.shares, 0);
    for (const level of levels.values()) level.allocate({ seats, shares });
    const usable = schemas.filter(({ spec }) => known.has(spec.priorityLevelConfiguration.name));
    const names = new Set(usable.map(({ metadata }) => metadata.name));
    classify = createFlowClassifier([
      ...usable,
      ...defaultSchemas.filter((one) => isMandatory(one) && !names.has(one.metadata.name)),
    ]);
  };

  const fits = (level: PriorityLevel, width: number): boolean => {
    const wanted = level.taken + width;
    if (wanted <= level.guaranteed || (level.taken === 0 && level.nominal > 0)) return true;
    if (wanted > level.most) return false;
    let others = 0;
    for (const other of levels.values()) {
      if (other !== level && !other.isExempt) others += Math.max(other.taken, other.guaranteed);
    }
    return others + wanted <= seats;
  };

  const letIn = (): void => {
    for (const level of levels.values()) {
      while (
        level.line.length > 0 &&
        level.line.beginNext((request) => fits(level, request.width) && request.mayBegin())
      );
    }
  };

  configure(defaultLevels, defaultSchemas);
  return { levels, classify: (user, attributes) => classify(user, attributes), configure, fits, letIn };
}
