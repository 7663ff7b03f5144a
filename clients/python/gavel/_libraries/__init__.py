"""One module or package for each supported library. Each is imported only if the program uses that library."""
