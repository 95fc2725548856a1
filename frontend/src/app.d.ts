declare global {
	namespace App {
		/** What a history entry of a folder's page remembers. */
		interface PageState {
			search?: { prefix: string; text: string; inSubfolders: boolean; pages: number };
			recent?: { steps: number; othersOnly: boolean };
			/** The file in the viewer, and the group of files that it goes through. */
			viewing?: { name: string; group: string };
		}
	}
}

export {};
