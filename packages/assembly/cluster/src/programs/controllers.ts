/** The program `flotilla controllers`: the controller manager, whose deleted volumes go to the nodes' trash. */
import { daemonMain } from '../assembly/daemon.ts';
import { moveToTrash } from '@flotilla/linux';
import { createControllersDaemon } from '../components/control-plane/controllers.ts';

export const daemon = createControllersDaemon({ trashVolume: (path, record) => moveToTrash(path, record, Date.now()) });

export const main = daemonMain('controllers', daemon);
