declare global {
	namespace App {
		/** What a history entry of a folder's page remembers. */
		interface PageState {
			search?: string;
			/** The file with which the viewer was opened, and the group of files that it goes through. */
			viewing?: { name: string; group: string };
		}
	}
}

export {};
