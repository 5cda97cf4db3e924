/** The in-memory API server with the kind StackService, and a clock that lets a command's waits pass at once. */
import { type CustomResourceDefinition, customKinds, customResourceDefinitions, definitionSource } from '@flotilla/api';
import { type MemoryServer, createMemoryServer } from '@flotilla/api-client';
import { type Clock, systemClock } from '@flotilla/base';
import { stackServiceDefinition } from '@flotilla/compose/controller';

const created = await createMemoryServer()
  .client()
  .resource(customResourceDefinitions)
  .create(stackServiceDefinition as CustomResourceDefinition);
const definition = { ...created, status: { conditions: [], storedVersions: [], acceptedNames: created.spec.names } };
const kinds = customKinds(definitionSource(definition, () => definition));

export function createServer(clock: Clock = systemClock): MemoryServer {
  return createMemoryServer({ clock, customKinds: kinds });
}

/** Returns a clock whose timers fire on the next turn, and move its monotonic time on by their delay. It starts at one hour. */
export function createHurriedClock(): Clock & { readonly waitedMs: () => number } {
  let waitedMs = 0;
  return {
    ...systemClock,
    waitedMs: () => waitedMs,
    monotonicMs: () => 3_600_000 + waitedMs,
    after(delayMs, callback) {
      const immediate = setImmediate(() => {
        waitedMs += delayMs;
        callback();
      });
      return { cancel: () => clearImmediate(immediate) };
    },
  };
}

/** Lets all work that needs no timer and no socket finish. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await new Promise((resolve) => void setImmediate(resolve));
}
