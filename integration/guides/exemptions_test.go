package guides

// exemption covers the unquoted blocks of a page that contain some words. Their number must be
// exact, so a new block needs a decision and an outdated exemption fails.
type exemption struct {
	page, words string
	blocks      int
	reason      string
}

var exemptions = []exemption{
	{"django.md", "def send_invoice", 1, "TestEarlyWorkers runs the recipe with Procrastinate"},
	{"http.md", "", 14, "TestHTTPGuideCommits runs the page's commands and settings"},
	{"java.md", "mvn -f clients/java install", 1,
		"it writes to the clone and to ~/.m2; TestJavaPackage builds the same modules"},
	{"jta.md", "mvn -f clients/java install", 1, "it is the block of java.md"},
	{"move-a-table.md", "", 5, "examples/move has this Go code, and its test runs this SQL"},
	{"python-client.md", "postgis", 1,
		"it needs GDAL; TestDjangoEngine combines two backends likewise"},
	{"typescript.md", "const taskList", 1, "TestGraphileWorker runs it with graphile-worker"},
}
