// {{java.md: public void transfer}}
