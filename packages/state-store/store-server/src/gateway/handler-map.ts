/** Maps gRPC method paths to a member's handlers, so that the JSON gateway can call them without gRPC. */
import type { Handlers, Method, ServiceTable } from '@flotilla/wire';

export class HandlerMap {
  readonly #byPath = new Map<string, unknown>();

  add<T extends ServiceTable>(table: T, handlers: Handlers<T>): void {
    for (const [name, { path }] of Object.entries<Method>(table)) {
      const handler: unknown = handlers[name];
      if (handler !== undefined) this.#byPath.set(path, handler);
    }
  }

  /**
   * Returns the handler of a method, or undefined if there is none. The type is `unknown` because it depends on the
   * method.
   */
  get({ path }: Method): unknown {
    return this.#byPath.get(path);
  }
}
