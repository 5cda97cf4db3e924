/** Wraps the real files so that a test can make writes hang, as they do on a failing disk. */
import { type Files, createSystemFiles } from '@flotilla/store-server';

export interface StallingFiles extends Files {
  /** Makes all writes that begin from now on hang until `release` is called. */
  stall(): void;
  /** Lets the hanging writes, and all later ones, proceed. */
  release(): void;
}

export function stallingFiles(): StallingFiles {
  let gate: Promise<void> | undefined;
  let open = (): void => undefined;
  const files = createSystemFiles();
  return {
    ...files,
    async open(path, mode) {
      const file = await files.open(path, mode);
      return {
        ...file,
        async write(writes) {
          await gate;
          await file.write(writes);
        },
        writeNow: (writes) => !gate && file.writeNow?.(writes) === true,
      };
    },
    stall() {
      gate = new Promise((resolve) => {
        open = resolve;
      });
    },
    release() {
      gate = undefined;
      open();
    },
  };
}
