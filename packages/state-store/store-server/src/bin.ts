/** The executable of the package `flotilla-store`. */
import { runMain } from '@flotilla/base/program';
import { main } from './main.ts';

runMain(main);
