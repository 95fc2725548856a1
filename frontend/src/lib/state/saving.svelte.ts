/** A download that the browser cannot do by itself. `SaveDialog` takes it over. */
export interface PendingSave {
	filename: string;
	/** Its address, or its content. */
	source: string | Blob;
}

export const saving = $state<{ pending: PendingSave | null }>({ pending: null });
