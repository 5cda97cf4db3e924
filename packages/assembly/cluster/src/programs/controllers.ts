/** The program `flotilla controllers`: the controller manager, whose deleted volumes go to the nodes' trash. */
import { daemonMain } from '@flotilla/base/daemon';
import { moveToTrash } from '@flotilla/linux';
import { createControllersDaemon } from '@flotilla/controllers/main';

export const daemon = createControllersDaemon({ trashVolume: (path, record) => moveToTrash(path, record, Date.now()) });

export const main = daemonMain('controllers', daemon);
