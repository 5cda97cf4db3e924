/**
 * This file provides test fixtures: an in-memory API server that serves StackServices, and a clock that skips a
 * command's waits.
 */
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

/**
 * Returns a clock whose timers fire on the next event loop iteration, and advance its monotonic time by their delay.
 * The monotonic time starts at one hour.
 */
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

/** Waits until pending work that needs no timers or sockets has finished. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await new Promise((resolve) => void setImmediate(resolve));
}
