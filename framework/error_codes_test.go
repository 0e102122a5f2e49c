package framework_test

// This file holds the descriptions in docs/reference/errors.md. TestGeneratedDocs finds the codes and statuses in the source.

// publicCodes maps each generated section of the page to its codes and their meanings.
var publicCodes = map[string]map[string]string{
	"requests": {
		"bad_body":      "The request body is incomplete or was sent in an unusable form.",
		"bad_cursor":    "The cursor is invalid. Use the cursor that the previous page of the same query returned.",
		"bad_field":     "A log query has too many field filters.",
		"bad_file_name": "A file name or folder name is invalid.",
		"bad_form":      "The form is malformed, or files were sent with a method that does not allow uploads.",
		"bad_if_match":  "The `If-Match` or `If-None-Match` header is malformed, or the operation does not support the header.",
		"bad_json":      "The JSON is malformed or does not have the expected structure.",
		"bad_key":       "The state key is invalid, for example because it is empty or not UTF-8.",
		"bad_object_id": "The object ID is invalid.",
		"bad_parameter": "A parameter has an invalid value or cannot be combined with another parameter.",
		"bad_query":     "The query string contains an invalid percent escape or is not UTF-8.",
		"bad_range":     "The requested range is outside the file.",
		"bad_text":      "A log query's search text is too long.",
		"bad_time":      "A log query's time range is invalid.",
		"bad_value":     "The value cannot be stored in an object's state.",
		"body_timeout":  "The client sent the request body too slowly.",

		"method_not_allowed":           "The object or path does not support this method. The `Allow` header lists the supported methods.",
		"precondition_failed":          "The condition in `If-Match` or a similar header was not met.",
		"unknown_parameter":            "The operation does not accept one of the query parameters.",
		"unsupported_content_encoding": "The `Content-Encoding` is not supported. Send the body uncompressed.",
		"unsupported_content_type":     "The `Content-Type` is invalid, or the operation does not accept that content type.",
	},
	"access": {
		"bad_token_spec":  "The name, rights, object patterns or lifetime of a new token are invalid.",
		"invalid_link":    "The login link has expired or was already used.",
		"invalid_token":   "The token is unknown, has expired or was revoked.",
		"missing_right":   "The token does not have the right that the request needs.",
		"no_domain":       "Console logins need the setting `domain`, and work only at that host name.",
		"no_such_token":   "There is no token with this name.",
		"out_of_scope":    "The token is limited to some objects, and the request concerns another object or the whole station.",
		"token_exists":    "A token with this name already exists.",
		"token_expired":   "The token has expired, so no login link can be created for it.",
		"too_many_tokens": "The station already has the maximum number of tokens.",
		"unauthorized":    "The request needs a token.",
		"upgrade_needed":  "Tokens cannot be created until every station in the cluster supports them.",
		"cross_origin":    "A request from another site tried to access something that is not public.",
		"operators_only":  "Only an operator who is connected directly to the station can make this request.",
		"unknown_host":    "The station does not serve the host name in the request.",
	},
	"missing": {
		"no_such_call":     "The call is not among the object's recent calls.",
		"no_such_conflict": "The replication conflict does not exist. It may already have been applied or discarded.",
		"no_such_file":     "The object has no file with this name. `files.response` also fails with this code.",
		"no_such_job":      "The object has no job with this name. The job may already have run.",
		"no_such_key":      "The object's state does not contain this key.",
		"no_such_path":     "Nothing is served at this path.",
		"no_such_station":  "The station is not a member of the cluster.",
		"no_such_version":  "The object has no version with this number.",
		"not_found":        "The object, or another requested resource, does not exist.",
	},
	"scripts": {
		"bad_path":         "The script path does not correspond to the object's ID.",
		"bad_version":      "A version number is missing or invalid.",
		"bad_version_text": "The version's message is too long or is not UTF-8.",
		"conflict":         "The object was changed by another request in the meantime. Review that change and try again.",
		"invalid_encoding": "The script is not valid UTF-8, so it cannot be returned as JSON. Convert the script file to UTF-8.",
		"missing_code":     "The request has no `code` field. Set `code` to the script's source.",
		"module_conflict": "The operation does not apply to modules, which can be changed only by editing their files, " +
			"or an imported module has the same ID as a different module.",
		"not_embedded":   "The request contains a file that the script does not embed. Remove the file from the request.",
		"path_mismatch":  "The object's script is already stored at a different path. Omit the path, or rename the file first.",
		"script_failed":  "The script raised an error or returned a response that cannot be sent. See the object's log.",
		"source_invalid": "The script does not compile or load.",
		"stale_base":     "The change is based on an outdated version. Reapply the change to the latest version.",
	},
	"archives": {
		"bad_archive":        "The archive is incomplete or contains data that is not valid for an object.",
		"file_not_removable": "The object was not deleted because its script file cannot be removed. See the station's log.",
		"import_in_progress": "Another request is importing an object with this ID.",
		"import_too_large":   "The archive's contents exceed a per-object limit. Raise the setting that the message names.",
		"object_exists":      "An object with this ID already exists. Delete the existing object, or import under another ID.",
	},
	"jobs": {
		"already_replayed":   "The call has already been replayed. Send `\"force\": true` to replay it again.",
		"file_replaced":      "Other calls kept replacing a file that the dry run was reading. Try again.",
		"job_mismatch":       "The action does not apply to this job, or the name matches more than one job.",
		"job_not_a_function": "The job sends a request or an email, but a dry run can only run jobs that call a function.",
		"jobs_stopped":       "Jobs are paused for this object or for the whole station.",
		"not_replayable":     "The station did not record enough of the call to replay it.",
		"side_effects":       "The failed call had side effects that a replay could repeat. Send `\"force\": true` to replay it anyway.",
	},
	"limits": {
		"busy":              "Too many calls are waiting for the object, or another concurrency limit was reached. Try again later.",
		"coroutine_limit":   "The script has too many unfinished coroutines.",
		"dry_run_limit":     "The dry run would write too much data or use too much memory.",
		"event_limit":       "The data passed to `events.publish` is too large.",
		"file_count_limit":  "The object would have too many files. Delete files, or raise `limits.file_count`.",
		"file_limit":        "The script tried to store a file that exceeds `limits.file_size`.",
		"file_read_limit":   "The file is too large for `files.get`. Use `files.response` to send the file without loading it into memory.",
		"file_too_large":    "An uploaded file exceeds `limits.file_size`.",
		"files_limit":       "The object's files, or the files written by one call, would exceed `limits.total_file_size`.",
		"key_limit":         "A state key is too long.",
		"listener_limit":    "The station or the visitor's address has too many listeners for live updates. Try again later.",
		"log_entry_limit":   "A log entry is too large. Log fewer or smaller fields.",
		"log_message_limit": "A log message is too long.",
		"memory_limit":      "The script used more memory than `limits.script_memory` allows.",
		"rate_limit":        "The visitor's address sent too many requests. Try again later.",
		"recursion_limit":   "The script overflowed its stack. Check for infinite recursion.",
		"request_limit":     "The request passed to `objects.call` is too large.",
		"response_limit":    "The script's response exceeds `limits.response_size`. Return less data, or use `files.response`.",
		"source_too_large":  "The script is too large. Move some of its code into modules.",
		"staged_limit":      "The call tried to write too much data. Split the work across several calls.",
		"state_limit":       "The object's state would be too large. Delete data, or raise `limits.state`.",
		"station_memory":    "The station's scripts have reached their shared memory limit. Try again later.",
		"step_limit":        "The script executed too many steps. Check for an infinite loop.",
		"test_limit":        "The script has too many tests, or a test name is too long.",
		"time_limit":        "The script exceeded `limits.call_time`. Its object is unchanged, but objects it called may have changed.",
		"timeout":           "The call waited too long for earlier calls and did not run. Try again later.",
		"too_large":         "The request is too large, or has too many fields or files.",
		"value_limit":       "A state value or a job's payload is too large. Split the data, or store it in a file.",
	},
	"station": {
		"corrupt":         "Stored data is damaged. See the station's log.",
		"file_changed":    "The file was replaced or deleted before it could be sent. Try again.",
		"internal":        "An internal error occurred. See the station's log.",
		"not_ready":       "The station failed the readiness check at `/health/ready`. The message explains why.",
		"out_of_sequence": "A change reached storage out of order and was not stored. Try again.",
		"out_of_service":  "The object's data cannot be read. The object's metadata shows the reason.",
		"outcome_unknown": "The change may or may not have been saved. Check before you send the request again.",
		"stale_epoch":     "The change was based on an outdated epoch of the object and was not stored. Try again.",
		"stopping":        "The station is shutting down. Try again after it has restarted.",
		"storage_behind":  "Too many changes are waiting to be written to storage. Try again shortly.",
		"storage_down":    "The storage plugin is down and is being restarted. Try again shortly.",
		"storage_slow":    "The storage plugin took too long to save data that the response depends on. Try again.",
		"unavailable":     "Part of the station is temporarily unavailable. Try again shortly.",
		"upload_lost":     "The storage plugin was restarted during the upload. Upload the file again.",
	},
	"cluster": {
		"bad_address":        "A cluster address is invalid. Use the form `HOST:PORT`.",
		"bad_station_id":     "The station ID is invalid or too long.",
		"cannot_remove_self": "A station cannot remove itself. To remove this station, send the request to a different station.",
		"cluster_down":       "The cluster plugin is down and is being restarted. Try again shortly.",
		"has_leader":         "The cluster has a leader, so it does not need to be recovered.",
		"home_down":          "The station that runs the object is not responding. Try again shortly.",
		"home_mismatch":      "The object does not run on the station named in `from_station`.",
		"home_unknown":       "The stations do not yet agree on the object's home. Try again shortly.",
		"in_cluster":         "The station is already in a cluster.",
		"move_timeout":       "The move has started, but the new home is not serving the object yet.",
		"no_address":         "The station cannot determine which address other machines should use to reach it. Set `advertise`.",
		"no_cluster":         "The station is not in a cluster. Run `station cluster init` to create one.",
		"no_leader":          "The cluster has no leader, so the change cannot be accepted.",
		"no_other_station":   "The station cannot be drained because no other station can accept its objects.",
		"object_loading":     "The object's data is still being loaded into memory. Nothing was changed. Try again shortly.",
		"object_moving":      "The object is moving to another station. Try again shortly.",
		"recovering":         "The cluster is being recovered. Try again shortly.",
		"registry_busy":      "The cluster's registry did not accept the change after several attempts. Try again.",
		"replica_behind":     "The target station has not fully replicated the object yet. Run `station status` to check progress.",
		"station_drained":    "The target station is drained and does not accept objects. Run `station drain STATION --undo` first.",

		"cluster_port_unavailable": "The station cannot open its cluster port. Set `cluster_listen` to another address.",
	},
	"call-chains": {
		"call_cycle": "The called object is already in the call chain.",
		"call_deadlock": "The called object is busy with another call chain that is waiting for the current chain. " +
			"End the call with `fail(503, …)` so that the client can try again.",
		"call_depth": "The call chain would contain too many objects.",
	},
	"tests": {
		"not_run": "The test did not run because earlier tests used up the time limit.",
	},
}

// statusOverrides lists the error codes whose HTTP status cannot be derived from their error kind.
var statusOverrides = map[string][]string{
	"bad_archive":  {"400"},        // an import converts errs.Corrupt to errs.Invalid
	"no_such_file": {"404"},        // files.response returns errs.Refused with an explicit status
	"not_run":      {"None"},       // appears only in test reports
	"time_limit":   {"422", "504"}, // a timeout during a script load becomes errs.Source
}

// internalCodes lists the codes that no client or script sees, each with an explanation.
var internalCodes = map[string]string{
	"forbidden":         overridden,
	"invalid":           overridden,
	"limit":             overridden,
	"loop":              overridden,
	"refused":           "fail requires a code",
	"headers_too_large": "net/http sends this response itself",
	"peer_failed":       "no error has this kind",

	"bad_level":      checkedEarlier,
	"bad_limit":      checkedEarlier,
	"bad_media_type": checkedEarlier,
	"bad_offset":     checkedEarlier,
	"bad_entry_id":   "no request contains an entry ID",
	"bad_stamp":      "no request contains a stamp",
	"folder_in_use":  "the station does not start",
	"no_such_test":   "no request names a test",
	"no_upload":      "it becomes upload_lost",
	"reply_needed":   "the dry run reports a pending request instead",

	"bad_member":      loggedOnJoin,
	"bad_token":       loggedOnJoin,
	"no_stations":     "a joining station tries again",
	"old_version":     loggedOnJoin,
	"station_active":  loggedOnJoin,
	"station_removed": loggedOnJoin,
	"token_required":  loggedOnJoin,

	"hash_mismatch":        betweenStations,
	"incarnation_mismatch": betweenStations,
	"incompatible_build":   betweenStations,
	"key_in_use":           betweenStations,
	"not_home":             betweenStations,
	"not_leader":           betweenStations,
	"object_moved":         betweenStations,
	"unsupported_request":  betweenStations,
}

const (
	overridden      = "errors of this kind have more specific codes"
	checkedEarlier  = "the API or the Lua host validates the value first"
	loggedOnJoin    = "a joining station logs it"
	betweenStations = "only other stations receive it"
)
