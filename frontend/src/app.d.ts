declare global {
	namespace App {
		/** What a history entry of a folder's page remembers. */
		interface PageState {
			search?: string;
			/** The file in the viewer, and the group of files that it goes through. */
			viewing?: { name: string; group: string };
		}
	}
}

export {};
