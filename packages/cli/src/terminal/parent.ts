/** Lets the background process of `up --detach` report to the command that has started it. */

/**
 * The environment variable that marks the background process of `up --detach` (value `1`) or `up --service` (value
 * `service`). With `--detach`, the parent waits for progress messages from that process.
 */
export const detachedVariable = 'FLOTILLA_DETACHED';

export type DetachedMessage =
  | { readonly type: 'output'; readonly text: string }
  | { readonly type: 'ready' }
  | { readonly type: 'failed'; readonly message: string };

/**
 * Sends a message to the parent `up --detach` process. Does nothing if there is no such parent, or if it has
 * disconnected.
 */
export function tellParent(message: DetachedMessage): Promise<void> {
  return new Promise((resolve) => {
    if (process.env[detachedVariable] === undefined || !process.send || !process.connected) return resolve();
    // Send errors are ignored, because the parent may have exited.
    process.send(message, undefined, {}, () => resolve());
  });
}
