"""The project on gavel's ENGINE, without a registration, middleware or test runner."""
