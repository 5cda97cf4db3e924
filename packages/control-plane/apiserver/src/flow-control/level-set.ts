/** The priority levels of one server: how they share its seats, and which of them a request belongs to. */
import type { FlowSchema, PriorityLevelConfiguration } from '@flotilla/api';
import { type Classify, createFlowClassifier } from './classify.ts';
import { defaultLevels, defaultSchemas, isMandatory } from './defaults.ts';
import { PriorityLevel } from './priority-level.ts';

export interface LevelSet {
  /** The priority levels, by name. */
  readonly levels: ReadonlyMap<string, PriorityLevel>;
  readonly classify: Classify;
  /** Replaces the configuration, but keeps the mandatory objects. Call `letIn` afterwards. */
  configure(levels: readonly PriorityLevelConfiguration[], schemas: readonly FlowSchema[]): void;
  /** Whether the level can have so many more seats, of its own or borrowed. */
  fits(level: PriorityLevel, width: number): boolean;
  /** Begins the waiting requests for which there are seats now. */
  letIn(): void;
}

/** Starts with the default configuration. @param seats of all levels together */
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
