/** Shrinks a life cycle until it has no container, action or setting that its difference doesn't need. */
import type { LifeCycle } from './life-cycle.ts';

type Cut = (lifeCycle: LifeCycle) => LifeCycle;

/** Returns those of the candidates that still show the difference, in their order. */
type Judge = (candidates: readonly LifeCycle[]) => Promise<readonly LifeCycle[]>;

/** A run takes a minute however many pods it has, so each round tries all cuts, and then combines those that worked. */
export async function shrink(lifeCycle: LifeCycle, judge: Judge): Promise<LifeCycle> {
  const cuts = new Map(listCuts(lifeCycle).map((cut) => [cut(lifeCycle), cut]));
  const [first, ...others] = await judge([...cuts.keys()].filter(hasMainContainer));
  if (!first) return lifeCycle;
  let combined = first;
  const combinations = others.map((one) => (combined = cuts.get(one)?.(combined) ?? combined));
  return shrink((await judge(combinations.filter(hasMainContainer))).at(-1) ?? first, judge);
}

const hasMainContainer = ({ actors }: LifeCycle): boolean => actors.some(({ name }) => name.startsWith('main'));

function listCuts({ actors, actions }: LifeCycle): readonly Cut[] {
  const dropActor =
    (name: string): Cut =>
    (one) => ({
      ...one,
      actors: one.actors.filter((actor) => actor.name !== name),
      actions: one.actions.filter((action) => !('container' in action) || action.container !== name),
    });
  const dropSetting =
    (name: string, key: string): Cut =>
    (one) => ({
      ...one,
      actors: one.actors.map((actor) => (actor.name === name ? { ...actor, [key]: undefined } : actor)),
    });
  const keepKubelet: Cut = (one) => ({
    ...one,
    actions: one.actions.map((action) => ({ ...action, restartsKubelet: undefined })),
  });
  return [
    ...actors.map(({ name }) => dropActor(name)),
    ...actions.map((action): Cut => (one) => ({ ...one, actions: one.actions.filter((other) => other !== action) })),
    ...actors.flatMap(({ name, ...settings }) =>
      Object.entries(settings).flatMap(([key, value]) => (value === undefined ? [] : dropSetting(name, key))),
    ),
    ...(actions.some((action) => action.restartsKubelet) ? [keepKubelet] : []),
  ];
}
